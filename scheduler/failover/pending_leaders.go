package failover

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// pendingLeaderPollInterval is the delay between rounds while any newly elected region leader
	// has not started leading.
	pendingLeaderPollInterval = 20 * time.Millisecond
	// tableBatchDelay is how long an in-sync set change waits to be batched with other regions of
	// the same table. Batching saves work, because each route change causes all the table's regions
	// to be compared with the heartbeat reports.
	tableBatchDelay = 250 * time.Millisecond
	// pendingLeaderTimeout is how long failover waits for an elected replica to start leading.
	// After the timeout, the new leader must itself request the removal of failed replicas from the
	// in-sync set.
	pendingLeaderTimeout = time.Minute
)

// pendingLeaders tracks the newly elected leader of each region until it starts leading.
//
// The elected replica may prove unable to lead, so replicas on failed nodes stay in the in-sync set
// as a fallback until then. They miss no rows, because no write is acknowledged until they leave
// the set.
type pendingLeaders map[metasrv.RegionID]pendingLeader

type pendingLeader struct {
	node     metasrv.NodeID
	replica  metasrv.ReplicaID
	epoch    uint64
	deadline time.Time
	// leadingSince is the time at which the replica was first seen to lead, or zero.
	leadingSince time.Time
	takeover     *Takeover
}

func (l pendingLeaders) add(t plannedElection, takeover *Takeover) {
	l[t.region()] = pendingLeader{
		node: t.newLeaderNode, replica: metasrv.ReplicaID(cmp.Or(t.newReplica, t.change.GetElect().GetReplicaId())), epoch: t.change.GetLeaderEpoch() + 1,
		deadline: time.Now().Add(pendingLeaderTimeout), takeover: takeover,
	}
}

// shrinkInSyncSetsAfterElections removes the replicas on failed nodes from a region's in-sync set,
// once the newly elected leader has started leading.
func (f *Loop) shrinkInSyncSetsAfterElections(ctx context.Context, now time.Time) error {
	leading := f.regionsWithStartedLeaders(now)
	if len(leading) == 0 {
		return nil
	}
	view, command := f.View(), &storagepb.ChangeRegions{}
	var record router.Record
	for i, id := range leading {
		if i == 0 || id.Table() != leading[i-1].Table() {
			var err error
			if record, err = router.GetWithoutColumns(view, id.Table()); err != nil && !errors.Is(err, metasrv.ErrTableNotFound) {
				return err
			}
		}
		change := f.planFailedReplicaRemoval(view, observed.Region(record, id), f.pending[id].epoch, now)
		if change == nil {
			delete(f.pending, id)
			continue
		}
		if command.Changes = append(command.Changes, change); len(command.Changes) == router.MaxRegionChanges {
			break
		}
	}
	if len(command.Changes) == 0 {
		return nil
	}
	return f.shrinkInSyncSets(ctx, command)
}

// regionsWithStartedLeaders returns the regions in f.pending whose new leader has started leading,
// sorted by id. It holds a region back for up to tableBatchDelay while other regions of its table
// are not ready.
func (f *Loop) regionsWithStartedLeaders(now time.Time) []metasrv.RegionID {
	var found []metasrv.RegionID
	waits := map[metasrv.TableID]bool{}
	for id, l := range f.pending {
		report, reported := f.Tracker.Region(l.node, id, l.replica)
		switch {
		case now.After(l.deadline), reported && report.LeaderEpoch > l.epoch, f.Tracker.IsBlocked(l.node, l.replica):
			delete(f.pending, id)
		case !reported || report.LeaderEpoch < l.epoch || !report.Leads():
			waits[id.Table()] = true
		case l.leadingSince.IsZero():
			l.leadingSince, l.takeover.Ended = now, now
			l.takeover.Leading++
			f.pending[id] = l
			fallthrough
		default:
			found = append(found, id)
		}
	}
	slices.Sort(found)
	return slices.DeleteFunc(found, func(id metasrv.RegionID) bool {
		return waits[id.Table()] && now.Sub(f.pending[id].leadingSince) < tableBatchDelay
	})
}

// planFailedReplicaRemoval returns the change that removes the replicas on failed nodes from
// region's in-sync set. It returns nil if there is nothing to remove, or if the leader epoch
// differs from epoch.
func (f *Loop) planFailedReplicaRemoval(view state.View, region *storagepb.RegionRecord, epoch uint64, now time.Time) *storagepb.RegionChange {
	if region.GetLeaderEpoch() != epoch {
		return nil
	}
	var stay []uint64
	leaves := false
	for _, r := range region.GetReplicas() {
		if !r.GetInSync() {
			continue
		}
		node := metasrv.NodeID(r.GetNodeId())
		current, registered := heartbeat.Registration(view, node)
		gone := f.Tracker.HasFailed(node, now) && !r.GetEligible() || router.Lost(r, current, registered)
		if r.GetReplicaId() != region.GetLeaderReplicaId() && gone {
			leaves = true
			continue
		}
		stay = append(stay, r.GetReplicaId())
	}
	if !leaves {
		return nil
	}
	return newInSyncChange(region, stay)
}

// newInSyncChange returns the change that sets the in-sync set of a region to replicas.
func newInSyncChange(region *storagepb.RegionRecord, replicas []uint64) *storagepb.RegionChange {
	return &storagepb.RegionChange{
		RegionId: region.GetRegionId(), LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_SetInSync{SetInSync: &storagepb.SetInSync{ReplicaIds: replicas}},
	}
}
