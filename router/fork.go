package router

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	forksPrefix = "forks/"
	// maxForks limits the forks of one region.
	maxForks = 8
)

// forksKey is the key of a region's ForksRecord. It lasts as long as the table, because a replica
// may return long after a split has replaced its region.
func forksKey(id metasrv.RegionID) string { return state.IDKey(forksPrefix, uint64(id)) }

// forksOf returns the forks of a region, oldest first.
func forksOf(v state.View, id metasrv.RegionID) []*metasrvpb.Fork {
	value, ok := v.Get(forksKey(id))
	if !ok {
		return nil
	}
	record := &storagepb.ForksRecord{}
	_ = state.Decode(value, record) // addFork has encoded it
	return record.Forks
}

// addFork records the newest fork of a region, and ignores an older one.
func addFork(tx state.Tx, id metasrv.RegionID, fork *metasrvpb.Fork) {
	forks := forksOf(tx, id)
	if n := len(forks); n > 0 && forks[n-1].LeaderEpoch >= fork.LeaderEpoch {
		return
	}
	forks = append(forks, fork)
	if len(forks) > maxForks { // the earlier position with the later epoch covers both forks
		if positionOf(forks[0]).Compare(positionOf(forks[1])) < 0 {
			forks[1].LogEpoch, forks[1].LogSequence = forks[0].LogEpoch, forks[0].LogSequence
		}
		forks = forks[1:]
	}
	tx.Put(forksKey(id), state.Encode(&storagepb.ForksRecord{RegionId: uint64(id), Forks: forks}))
}

// restoreForks adds the forks that were recorded after a backup.
func restoreForks(tx state.Tx, records []*storagepb.ForksRecord) {
	for _, record := range records {
		for _, fork := range record.Forks {
			addFork(tx, metasrv.RegionID(record.RegionId), fork)
		}
	}
}

func positionOf(fork *metasrvpb.Fork) succession.LogPosition {
	return succession.LogPosition{Epoch: fork.LogEpoch, Sequence: fork.LogSequence}
}

func deleteForks(tx state.Tx, id metasrv.TableID) {
	var keys []string
	for key := range tx.Ascend(forksKey(metasrv.NewRegionID(id, 0)), forksKey(metasrv.NewRegionID(id+1, 0))) {
		keys = append(keys, key)
	}
	for _, key := range keys {
		tx.Delete(key)
	}
}

// fork records a fork, and gives the region leader the next epoch, so that its writes get positions
// that no other replica has. No lease has to end, because the same process goes on.
func (r regionChange) fork(fork *metasrvpb.Fork) error {
	switch {
	case r.region.Demoting:
		return metasrv.ErrRegionChanged.With("region %s is being handed over", r.id())
	case fork.LeaderEpoch != r.region.LeaderEpoch+1 || fork.LogEpoch >= fork.LeaderEpoch:
		return metasrv.InvalidArgument("fork", "must have leader_epoch %d, and a lower log_epoch", r.region.LeaderEpoch+1)
	}
	addFork(r.tx, r.id(), fork)
	r.region.LeaderEpoch++
	return nil
}
