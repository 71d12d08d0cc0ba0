package failover

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// recreator plans empty replicas for the regions of one request that have no survivor.
type recreator struct {
	placed observed.Counts
	// targets has the chosen node of each region, so that a second plan equals the first.
	targets map[uint64]scheduler.Assignment
}

// plan returns the recovery of a region for which planRecovery has found no survivor.
func (e *recreator) plan(c *observed.Cluster, region *storagepb.RegionRecord) recovery {
	id := region.GetRegionId()
	if running := procedure.OfRegion(c.View, metasrv.RegionID(id)); running != 0 {
		return refuseRecovery(id, "procedure %d is changing it. End that first: metactl procedure cancel %d", running, running)
	}
	outcome := &metasrvpb.RegionRecovery{RegionId: id, Empty: true}
	for _, r := range region.GetReplicas() {
		outcome.MissingNodeIds = append(outcome.MissingNodeIds, r.GetNodeId())
	}
	slices.Sort(outcome.MissingNodeIds)
	target, err := e.targetOf(c, region)
	if err != nil {
		return refuseRecovery(id, "%v", err)
	}
	outcome.NodeId = uint64(target.Node)
	return recovery{outcome: outcome, election: plannedElection{node: observed.LeaderNode(region), change: &storagepb.RegionChange{
		RegionId: id, LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_Recreate{Recreate: &storagepb.AddReplica{NodeId: outcome.NodeId, Incarnation: uint64(target.Incarnation)}},
	}}}
}

// targetOf chooses a node that has no files of region, because a node holds one replica of each.
func (e *recreator) targetOf(c *observed.Cluster, region *storagepb.RegionRecord) (scheduler.Assignment, error) {
	id := metasrv.RegionID(region.GetRegionId())
	if target, chosen := e.targets[uint64(id)]; chosen {
		return target, nil
	}
	statuses, _ := c.Nodes()        // planRecovery has read them
	rules, _ := c.Rules(id.Table()) // unreadable rules must not leave a region without a leader
	request := scheduler.AddReplicaRequest{Rules: rules, Abilities: c.RequiredAbilities(region), LastCopy: true, Rotation: uint64(id)}
	loads := slices.DeleteFunc(e.placed.Loads(statuses), func(n scheduler.NodeLoad) bool { return !n.Info.GetKeepsLeases() })
	for {
		target, err := scheduler.Policy{}.Add(loads, request)
		if err != nil {
			return target, err
		}
		if !slices.ContainsFunc(c.Tracker.AppendRegions(nil, target.Node), func(r heartbeat.RegionReport) bool { return r.Region == id }) {
			e.targets[uint64(id)] = target
			e.placed.Add(observed.Counts{uint64(target.Node): {Replicas: 1}})
			return target, nil
		}
		request.Have = append(request.Have, target.Node)
	}
}
