package heartbeat

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxInSyncChanges is the number of changes that fit into one command (router.MaxRegionChanges).
const maxInSyncChanges = 1000

// proposeInSyncChanges proposes the in-sync set changes requested by the node's region leaders, and
// returns the results. The node retries changes that get no result. Each change is conditional on
// leader_epoch and conf_version, so it applies at most once. It also fails if the node's
// incarnation has changed.
func (s *Session) proposeInSyncChanges(ctx context.Context, changes []*metasrvpb.InSyncChange) ([]*metasrvpb.InSyncResult, error) {
	if changes = slices.DeleteFunc(slices.Clone(changes), s.stream.MayBeRolledBack); len(changes) == 0 || !s.usesRegionLeases() {
		return nil, nil
	}
	changes = slices.DeleteFunc(changes, s.isBeingReplaced)
	changes = s.withoutRemovalsByBlockedLeaders(changes)
	if len(changes) == 0 || s.cfg.Tracker.suspects.AwaitsVerdict(s.NodeID(), time.Now()) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, s.interval, errDecisionTimeout)
	defer cancel()
	cmd, stopping := &storagepb.ChangeRegions{}, s.cfg.Tracker.StoppingNodes(time.Now())
	for _, c := range changes[:min(len(changes), maxInSyncChanges)] {
		set := &storagepb.SetInSync{ReplicaIds: s.cfg.Tracker.withoutStoppingFollowers(c, stopping), Incarnation: uint64(s.stream.Incarnation)}
		if f := c.GetFork(); f != nil && s.cfg.Viewer.View().ClusterVersion() >= registry.WatermarksMinVersion {
			set.Fork = &metasrvpb.Fork{LeaderEpoch: f.LeaderEpoch, LogEpoch: f.LogEpoch, LogSequence: f.LogSequence} // without unknown fields
		}
		cmd.Changes = append(cmd.Changes, &storagepb.RegionChange{
			RegionId: c.GetRegionId(), LeaderEpoch: c.GetLeaderEpoch(), ConfVersion: c.GetConfVersion(),
			Change: &storagepb.RegionChange_SetInSync{SetInSync: set},
		})
	}
	out, err := s.cfg.Proposer.Propose(ctx, state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, Payload: cmd, PlannedTerm: s.cfg.Tracker.term,
	})
	result := &storagepb.ChangeRegionsResult{}
	if err == nil {
		if err = out.Decode(result); err != nil {
			err = metasrv.ErrInternal.With("result of changes of in-sync sets: %v", err)
		}
	}
	if isFatalToStream(err) {
		return nil, err
	}
	if err != nil {
		s.warn("changes of in-sync sets will be tried again at the next heartbeat", err, slog.Int("changes", len(changes)))
		return nil, nil
	}
	return inSyncResults(changes, result.GetResults()), nil
}

// withoutRemovalsByBlockedLeaders drops the changes by which a blocked leader takes a follower out
// of the in-sync set. It acknowledges no writes, so its followers stay complete and may replace it.
func (s *Session) withoutRemovalsByBlockedLeaders(changes []*metasrvpb.InSyncChange) []*metasrvpb.InSyncChange {
	asked := map[metasrv.RegionID][]uint64{}
	tables := map[metasrv.TableID]bool{}
	for _, c := range changes {
		if region := metasrv.RegionID(c.GetRegionId()); s.cfg.Tracker.IsBlocked(s.NodeID(), metasrv.ReplicaID(c.GetReplicaId())) {
			asked[region] = c.GetInSyncReplicaIds()
			tables[region.Table()] = true
		}
	}
	removes := map[metasrv.RegionID]bool{}
	for table := range tables {
		_ = s.cfg.Dispatcher.rules.PlacementsOf(s.cfg.Viewer.View(), table, func(p Placement) { // the command finds an unreadable route too
			if set, ok := asked[p.Report.Region]; ok && !p.OutOfSync && !slices.Contains(set, uint64(p.Report.Replica)) {
				removes[p.Report.Region] = true
			}
		})
	}
	return slices.DeleteFunc(changes, func(c *metasrvpb.InSyncChange) bool { return removes[metasrv.RegionID(c.GetRegionId())] })
}

func inSyncResults(changes []*metasrvpb.InSyncChange, results []*storagepb.RegionChangeResult) []*metasrvpb.InSyncResult {
	var list []*metasrvpb.InSyncResult
	for i, r := range results[:min(len(results), len(changes))] {
		result := &metasrvpb.InSyncResult{
			RegionId: changes[i].GetRegionId(), ReplicaId: changes[i].GetReplicaId(), Refused: r.GetRefusal().GetMessage(),
			LeaderEpoch: r.GetRegion().GetLeaderEpoch(), ConfVersion: r.GetRegion().GetConfVersion(), Change: changes[i],
		}
		for _, replica := range r.GetRegion().GetReplicas() {
			if replica.GetInSync() {
				result.InSyncReplicaIds = append(result.InSyncReplicaIds, replica.GetReplicaId())
			}
			if replica.GetEligible() {
				result.EligibleReplicaIds = append(result.EligibleReplicaIds, replica.GetReplicaId())
			}
		}
		list = append(list, result)
	}
	return list
}
