package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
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

var _ heartbeat.ForkRules = Rules{}

// NewestForkEpoch implements heartbeat.ForkRules.
func (Rules) NewestForkEpoch(v state.View, region metasrv.RegionID) uint64 {
	forks := forksOf(v, region)
	if len(forks) == 0 {
		return 0
	}
	return forks[len(forks)-1].LeaderEpoch
}

// addFork records the newest fork of a region, and ignores an older one.
func addFork(tx state.Tx, id metasrv.RegionID, fork *metasrvpb.Fork) {
	forks := forksOf(tx, id)
	if n := len(forks); n > 0 && forks[n-1].LeaderEpoch >= fork.LeaderEpoch {
		return
	}
	forks = append(forks, fork)
	if len(forks) > maxForks {
		forks = mergeClosestForks(forks)
	}
	tx.Put(forksKey(id), state.Encode(&storagepb.ForksRecord{RegionId: uint64(id), Forks: forks}))
}

// mergeClosestForks replaces two adjacent forks by the earlier position with the later epoch. A
// replica whose log ends between them then saves too much, so it takes the smallest gap.
func mergeClosestForks(forks []*metasrvpb.Fork) []*metasrvpb.Fork {
	gap := func(i int) uint64 {
		a, b := forks[i].LogSequence, forks[i+1].LogSequence
		return max(a, b) - min(a, b)
	}
	at := 0
	for i := range len(forks) - 1 {
		if gap(i) <= gap(at) {
			at = i
		}
	}
	if earlier, later := forks[at], forks[at+1]; positionOf(earlier).Compare(positionOf(later)) < 0 {
		later.LogEpoch, later.LogSequence = earlier.LogEpoch, earlier.LogSequence
	}
	return slices.Delete(forks, at, at+1)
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

// forksFor returns the forks for the drop of a replica, or none if a request has deleted its rows.
func (c *dropChecker) forksFor(r heartbeat.RegionReport) []*metasrvpb.Fork {
	table, forks := r.Region.Table(), forksOf(c.view, r.Region)
	switch mayLackForks := mayHaveLostForks(c.view, r); {
	case len(forks) == 0 && !mayLackForks, !(Rules{}).NeedsEvidence(c.view, table):
		return nil
	case !c.hasLeftRoute(r.Region):
		return forks
	case r.Replica < c.outlineOf(table).truncatedBelow:
		return nil
	case mayLackForks:
		return append(forks, c.outlineOf(table).earliestFork(r))
	}
	return forks
}

func (c *dropChecker) outlineOf(table metasrv.TableID) *routeOutline {
	if c.outlines[table] == nil {
		c.outlines[table], _ = readRouteOutline(routeValue(c.view, table)) // dropReason has read it
		_ = c.outlines[table].readLineages()                               // without lineages, the replica saves more
	}
	return c.outlines[table]
}

// earliestFork returns a fork that covers any unknown fork of the replaced region of r. Unless
// the region's log has ended in r's epoch, that is the start of the log.
func (route *routeOutline) earliestFork(r heartbeat.RegionReport) *metasrvpb.Fork {
	fork := &metasrvpb.Fork{LeaderEpoch: r.LeaderEpoch + 1}
	for _, target := range route.targets[r.Region] {
		for _, s := range target.sources {
			if s.RegionId == uint64(r.Region) && s.LogEpoch <= r.LogEpoch {
				fork.LogEpoch, fork.LogSequence = s.LogEpoch, s.LogSequence
			}
		}
	}
	return fork
}
