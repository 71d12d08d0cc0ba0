package failover

import (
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
	// pendingLeaderPeriod is the pause between rounds while some elected leaders don't lead yet.
	pendingLeaderPeriod = 20 * time.Millisecond
	// tableBatchDelay is how long a region waits for other regions of its table. After each change
	// of a table, all its regions are compared with the reports of their nodes again.
	tableBatchDelay = 250 * time.Millisecond
	// pendingLeaderTimeout is how long failover watches an elected leader. After that, the leader
	// itself asks for a smaller in-sync set.
	pendingLeaderTimeout = time.Minute
)

// pendingLeaders has the replicas that failover has elected, by region. An elected replica may turn
// out to be unable to lead. So replicas on failed nodes first stay in the in-sync set. They leave
// the set when the elected replica leads. Until then, no write is acknowledged.
type pendingLeaders map[metasrv.RegionID]pendingLeader

type pendingLeader struct {
	node    metasrv.NodeID
	replica metasrv.ReplicaID
	epoch   uint64
	until   time.Time
	// leadingSince is the time at which the replica was first seen to lead, or zero.
	leadingSince time.Time
}

func (l pendingLeaders) add(t takeover) {
	l[t.region()] = pendingLeader{
		node: t.next, replica: metasrv.ReplicaID(t.change.GetElect().GetReplicaId()), epoch: t.change.GetLeaderEpoch() + 1,
		until: time.Now().Add(pendingLeaderTimeout),
	}
}

// shrinkAfterElections removes replicas on failed nodes from in-sync sets. It does so for regions
// whose elected leaders have begun to lead.
func (f *Loop) shrinkAfterElections(ctx context.Context, now time.Time) error {
	leading := f.leading(now)
	if len(leading) == 0 {
		return nil
	}
	view, command := f.View(), &storagepb.ChangeRegions{}
	var record router.Record
	for i, id := range leading {
		if i == 0 || id.Table() != leading[i-1].Table() {
			var err error
			if record, err = router.Outline(view, id.Table()); err != nil && !errors.Is(err, metasrv.ErrTableNotFound) {
				return err
			}
		}
		change := f.withoutFailed(view, observed.Region(record, id), f.pending[id].epoch, now)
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
	return f.shrink(ctx, command)
}

// leading returns the regions whose elected leaders lead, sorted by id. It omits regions that wait
// for other regions of their table.
func (f *Loop) leading(now time.Time) []metasrv.RegionID {
	var found []metasrv.RegionID
	waits := map[metasrv.TableID]bool{}
	for id, l := range f.pending {
		report, reported := f.Tracker.Region(l.node, id, l.replica)
		switch {
		case now.After(l.until), reported && report.LeaderEpoch > l.epoch:
			delete(f.pending, id)
		case !reported || report.LeaderEpoch < l.epoch || !report.Leads():
			waits[id.Table()] = true
		case l.leadingSince.IsZero():
			l.leadingSince = now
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

// withoutFailed returns the change that removes replicas on failed nodes from the in-sync set of a
// region. It returns nil if there are no such replicas, or if the region has another leader epoch.
func (f *Loop) withoutFailed(view state.View, region *storagepb.RegionRecord, epoch uint64, now time.Time) *storagepb.RegionChange {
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
		gone := f.Tracker.HasFailed(node, now) || router.Lost(r, current, registered)
		if r.GetReplicaId() != region.GetLeaderReplicaId() && gone {
			leaves = true
			continue
		}
		stay = append(stay, r.GetReplicaId())
	}
	if !leaves {
		return nil
	}
	return setInSync(region, stay)
}

// setInSync returns the change that sets the in-sync set of a region to replicas.
func setInSync(region *storagepb.RegionRecord, replicas []uint64) *storagepb.RegionChange {
	return &storagepb.RegionChange{
		RegionId: region.GetRegionId(), LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_SetInSync{SetInSync: &storagepb.SetInSync{ReplicaIds: replicas}},
	}
}
