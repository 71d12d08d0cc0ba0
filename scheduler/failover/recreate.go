package failover

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// recreator plans empty replicas for the regions of one request that have no survivor.
type recreator struct {
	placed observed.Counts
	// targets has the chosen node of each region, so that a second plan equals the first.
	targets map[uint64]scheduler.Assignment
}

// plan refuses while any replica may still turn up, because even an outdated one has some rows.
func (e *recreator) plan(c *observed.Cluster, region *storagepb.RegionRecord) recovery {
	id := region.GetRegionId()
	if running := procedure.OfRegion(c.View, metasrv.RegionID(id)); running != 0 {
		return refuseRecovery(id, "procedure %d is changing it. End that first: metactl procedure cancel %d", running, running)
	}
	outcome := &metasrvpb.RegionRecovery{RegionId: id, Empty: true}
	for _, r := range region.GetReplicas() {
		if r.GetLearner() {
			continue
		}
		if condition := c.Condition(r); condition.MayReturnSoon() && (condition != router.Reachable || mayHideReplicas(c, r.GetNodeId())) {
			return refuseRecovery(id, "node %d may still have some of its rows. Try again when that node reports them, or is down", r.GetNodeId())
		}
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

// mayHideReplicas reports whether a live node may have replicas that it doesn't list.
func mayHideReplicas(c *observed.Cluster, node uint64) bool {
	_, listed := c.Tracker.Inventory(metasrv.NodeID(node), c.Now)
	return !listed || hasFailingDisk(c, node)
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
