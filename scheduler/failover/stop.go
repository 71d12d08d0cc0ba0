package failover

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// maxHandovers limits the regions of stopping nodes that are between two leaders at once. More
	// would queue up at the disks of the successors, while their writes wait.
	maxHandovers = 32
	// maxDepartures limits the in-sync sets that are shrinking at once, for the same reason.
	maxDepartures = 64
)

// stopPlan has the next steps for stopping datanodes, and for the leaders of planUnfitLeaders.
type stopPlan struct {
	*planner
	stopping  map[metasrv.NodeID]bool
	elections []plannedElection
	// promotions counts the elections of the last second whose leaders have not begun.
	promotions int
	// departures take followers out of in-sync sets. departing counts the earlier ones that their
	// region leaders have not stored yet.
	departures []*storagepb.RegionChange
	departing  int
	// withheld has the regions whose leases stay withheld after this round, with their nodes.
	withheld map[metasrv.RegionID]metasrv.NodeID
}

// relieveStoppingNodes moves the region leaders off stopping datanodes, and takes their followers
// out of the in-sync sets. It reports whether a node is waiting for that. It also moves the region
// leaders off suspects, blocked replicas and full disks.
//
// Only the elections and the sets are committed. So an interrupted stop leaves nothing to undo, and
// regions that a procedure has locked are handed over too.
func (f *Loop) relieveStoppingNodes(ctx context.Context, now time.Time) (busy bool, err error) {
	s := &stopPlan{stopping: f.Tracker.StoppingNodes(now), withheld: map[metasrv.RegionID]metasrv.NodeID{}}
	defer func() {
		for region, node := range f.handovers {
			if s.withheld[region] != node && ctx.Err() == nil { // see allowLeasesAfterElection
				f.Tracker.ResumeRegionLease(node, region)
				delete(f.handovers, region)
			}
		}
	}()
	for _, node := range slices.Sorted(maps.Keys(s.stopping)) {
		if s.stopping[node] {
			continue
		}
		if err := f.loadPlanner(ctx, s, now); err != nil {
			return false, err
		}
		waits, err := f.planStop(s, node)
		if err != nil {
			return false, err
		}
		if busy = busy || waits; !waits {
			f.Log.Info("a stopping datanode has handed over all that it can", "node_id", uint64(node))
			f.Tracker.AllowStop(node)
		}
	}
	if err := f.planUnfitLeaders(ctx, s, now); err != nil {
		return false, err
	}
	return busy, f.commitStopPlan(ctx, s)
}

// loadPlanner observes the cluster for s, unless it has done so.
func (f *Loop) loadPlanner(ctx context.Context, s *stopPlan, now time.Time) (err error) {
	if s.planner != nil {
		return nil
	}
	for _, l := range f.pending {
		if l.leadingSince.IsZero() && l.deadline.Sub(now) > pendingLeaderTimeout-time.Second {
			s.promotions++
		}
	}
	s.planner, err = f.newPlanner(ctx, f.View(), now)
	return err
}

// planStop adds the next steps for node to s, and reports whether the node should wait.
func (f *Loop) planStop(s *stopPlan, node metasrv.NodeID) (waits bool, err error) {
	if control.Quarantined(s.View) {
		return false, nil
	}
	if _, listed := f.Tracker.Inventory(node, s.Now); !listed {
		return true, nil
	}
	for _, report := range f.Tracker.AppendRegions(nil, node) {
		region, err := s.Region(report.Region)
		if err != nil {
			return false, err
		}
		switch own := observed.Replica(region, uint64(report.Replica)); {
		case own == nil:
		case own.GetReplicaId() == region.GetLeaderReplicaId():
			waits = f.planHandover(s, region, region.GetReplicas(), maxHandovers) || waits
		default:
			waits = s.planDeparture(region, own) || waits
		}
	}
	return waits, nil
}

// stays reports whether a replica is available on a node that is not stopping, or may soon be.
// After an election of metasrv, nodes need time to reconnect and to confirm their replicas.
func (s *stopPlan) stays(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	node := metasrv.NodeID(r.GetNodeId())
	if _, stopping := s.stopping[node]; r == nil || stopping {
		return false
	}
	condition := s.ElectionCondition(region)(r)
	return condition == router.Reachable || condition == router.Silent && !s.Tracker.HasFailed(node, s.Now)
}

// planHandover withholds the lease of region, and plans an election once the leader has given the
// lease up. It returns false if no other replica in among can lead soon. It waits while limit
// handovers run.
func (f *Loop) planHandover(s *stopPlan, region *storagepb.RegionRecord, among []*storagepb.ReplicaRecord, limit int) (waits bool) {
	id, node := metasrv.RegionID(region.GetRegionId()), observed.LeaderNode(region)
	var successors router.Succession
	for _, r := range among {
		if s.stays(region, r) && !r.GetLearner() && !s.HasFullDisk(r.GetNodeId()) && s.MaySucceed(region, r) {
			// A restarted follower is about to be in sync, unless its leader is blocked.
			waits = waits || r.GetInSync() || !s.HasBlockedLeader(region)
			if r.GetInSync() && s.ElectionCondition(region)(r) == router.Reachable {
				successors.Candidates = append(successors.Candidates, r)
			}
		}
	}
	var owners []metasrv.NodeID
	if s.SharedStore(region) != 0 {
		owners = s.otherOwners(region)
	}
	if len(successors.Candidates)+len(owners) == 0 {
		return waits
	}
	if f.handovers[id] == 0 && len(f.handovers)+s.promotions < limit {
		f.Tracker.WithholdLease(node, id)
		f.handovers[id] = node
	}
	switch {
	case f.handovers[id] != node:
	case time.Now().Before(f.Tracker.WithheldLeaseExpiry(node, id)), len(s.elections) == router.MaxRegionChanges:
		s.withheld[id] = node
	case len(owners) > 0:
		if t, ok := s.chooseOwner(region, owners); ok {
			s.elections = append(s.elections, t)
		}
	default:
		if t, _, ok := s.chooseSuccessor(region, successors); ok {
			s.elections = append(s.elections, t)
		}
	}
	return true
}

// planDeparture takes the follower own out of the in-sync set, if the region has a leader that
// stays. It returns false once that leader doesn't wait for the follower.
func (s *stopPlan) planDeparture(region *storagepb.RegionRecord, own *storagepb.ReplicaRecord) (waits bool) {
	leader := observed.Replica(region, region.GetLeaderReplicaId())
	if s.IsBlocked(leader) {
		return false // the follower stays in sync, and may return with the needed build
	}
	var set []uint64
	for _, r := range region.GetReplicas() {
		if r.GetInSync() && r != own {
			set, waits = append(set, r.GetReplicaId()), waits || s.stays(region, r)
		}
	}
	if !s.stays(region, leader) {
		allowed, stopping := s.stopping[observed.LeaderNode(region)]
		return waits && stopping && !allowed // its successor will take the follower out
	}
	if !own.CountsAsInSync() {
		report, listed := s.Tracker.Region(observed.LeaderNode(region), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(leader.GetReplicaId()))
		if waits = !listed || report.ConfVersion < region.GetConfVersion(); waits {
			s.departing++
		}
		return waits
	}
	// A leader that has died just before the stop must leave this follower electable.
	stopping, _ := s.Tracker.Node(s.View, metasrv.NodeID(own.GetNodeId()), s.Now)
	if s.HasActiveLeader(region) && s.Tracker.HasRespondedSince(observed.LeaderNode(region), stopping.StoppingSince) && len(s.departures) < maxDepartures {
		s.departures = append(s.departures, newInSyncChange(region, set))
	}
	return true
}

// commitStopPlan proposes the elections, or else the departures. The next round plans refused
// changes again.
func (f *Loop) commitStopPlan(ctx context.Context, s *stopPlan) error {
	command := &storagepb.ChangeRegions{}
	for _, t := range s.elections {
		command.Changes = append(command.Changes, t.change)
	}
	if len(f.handovers) == 0 {
		command.Changes = s.departures[:min(len(s.departures), max(1, maxDepartures-s.departing))]
	}
	if len(command.Changes) == 0 {
		return nil
	}
	result, err := f.changeRegions(ctx, command)
	if err != nil {
		return err
	}
	for i, t := range s.elections {
		if outcome := result.GetResults()[i]; outcome.GetRefusal() == nil {
			t.newReplica = outcome.GetReplicaId()
			f.trackElection(t)
		}
	}
	return nil
}
