package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// EpochStartsMinVersion is the command version that introduced ElectReplica.log_end.
	EpochStartsMinVersion = 6
	// maxEpochStarts limits the elections that a region remembers.
	maxEpochStarts = 4
)

// CommonPrefix returns a lower bound for the number of entries that two logs of region have in
// common. Logs that end in different epochs may differ from the start of any later epoch on.
func CommonPrefix(v state.View, region *storagepb.RegionRecord, a, b succession.LogPosition) uint64 {
	shorter := min(a.Sequence, b.Sequence)
	if a.Epoch == b.Epoch {
		return shorter
	}
	older := min(a.Epoch, b.Epoch)
	if !slices.ContainsFunc(startsOf(v, region), func(s *storagepb.EpochStart) bool { return s.LeaderEpoch > older }) {
		return 0 // an earlier release has made the election
	}
	return KeptPrefix(v, region, succession.LogPosition{Epoch: older, Sequence: shorter})
}

// startsOf returns the recorded starts of epochs: those of elections, and then those of forks.
func startsOf(v state.View, region *storagepb.RegionRecord) []*storagepb.EpochStart {
	starts := slices.Clip(region.GetEpochStarts())
	for _, fork := range forksOf(v, metasrv.RegionID(region.GetRegionId())) {
		starts = append(starts, &storagepb.EpochStart{LeaderEpoch: fork.LeaderEpoch, LogSequence: fork.LogSequence})
	}
	return starts
}

// KeptPrefix returns a lower bound for the number of entries of a log that all later leaders of
// region have kept.
func KeptPrefix(v state.View, region *storagepb.RegionRecord, log succession.LogPosition) uint64 {
	starts := region.GetEpochStarts()
	recoveryIsRecorded := len(starts) > 0 && starts[0].LeaderEpoch <= region.GetRecoveredEpoch()
	if log.Epoch < region.GetRecoveredEpoch() && !recoveryIsRecorded {
		return 0
	}
	kept := log.Sequence
	for _, start := range startsOf(v, region) {
		if start.LeaderEpoch > log.Epoch {
			kept = min(kept, start.LogSequence)
		}
	}
	return kept
}

// recordEpochStart records that the next epoch begins with the given log. If all replicas are in
// sync, they have all acknowledged writes, and earlier elections don't matter to any of them.
func (r regionChange) recordEpochStart(end *storagepb.LogEnd) {
	log := succession.LogPosition{Epoch: end.Epoch, Sequence: end.Sequence}
	starts := r.region.EpochStarts
	next := &storagepb.EpochStart{LeaderEpoch: r.region.LeaderEpoch + 1, LogSequence: KeptPrefix(r.tx, r.region, log)}
	if !slices.ContainsFunc(r.region.Replicas, func(replica *storagepb.ReplicaRecord) bool { return !replica.InSync && !replica.Learner }) {
		starts = nil
	}
	if len(starts) == maxEpochStarts { // the later epoch with the lower bound covers both
		starts[1].LogSequence = min(starts[0].LogSequence, starts[1].LogSequence)
		starts = starts[1:]
	}
	r.region.EpochStarts = append(slices.Clip(starts), next)
}
