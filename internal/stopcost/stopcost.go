// Package stopcost finds the regions and groups that would refuse writes if some datanodes stopped.
package stopcost

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// maxListedRegions limits StopVerdict.region_ids.
const maxListedRegions = 100

// nodeCheck finds what the stop of some datanodes would cost.
type nodeCheck struct {
	cluster *observed.Cluster
	// stopping has the nodes in question. staying has the other nodes that can be
	// relied on.
	stopping, staying map[uint64]bool
	// leaving has the replicas that procedures are about to remove without a replacement.
	leaving map[uint64]bool
	// groupSurvives tells for each group with a stopping node whether it keeps a possible writer.
	groupSurvives map[string]bool
}

// CheckNodes adds the cost of stopping the given nodes to verdict. The reserved nodes count as
// stopped. It returns ErrNodeNotFound for an unknown node.
func CheckNodes(
	ctx context.Context, c *observed.Cluster, index *observed.Index, nodes []metasrv.NodeID, reserved map[metasrv.NodeID]bool, verdict *metasrvpb.StopVerdict,
) error {
	check, err := newNodeCheck(c, nodes, reserved)
	if err != nil {
		return err
	}
	route, byCost := &storagepb.RouteRecord{}, map[string]int{}
	for stored, err := range index.RoutesOnNodes(nodes) {
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = stored.Decode(route)
		}
		if err != nil {
			return err
		}
		for _, region := range route.Regions {
			if cost := check.costFor(route, region); cost != "" {
				byCost[cost]++
				if verdict.Regions++; verdict.Regions <= maxListedRegions {
					verdict.RegionIds = append(verdict.RegionIds, region.RegionId)
				}
			}
		}
	}
	for _, cost := range slices.Sorted(maps.Keys(byCost)) {
		regions := fmt.Sprintf("%d regions", byCost[cost])
		if byCost[cost] == 1 {
			regions = "1 region"
		}
		verdict.Reasons = append(verdict.Reasons, regions+" "+cost)
	}
	for _, group := range slices.Sorted(maps.Keys(check.groupSurvives)) {
		if !check.groupSurvives[group] {
			verdict.Reasons = append(verdict.Reasons, fmt.Sprintf("group %q would have no in-sync node that can write", group))
		}
	}
	return nil
}

func newNodeCheck(c *observed.Cluster, nodes []metasrv.NodeID, reserved map[metasrv.NodeID]bool) (*nodeCheck, error) {
	k := &nodeCheck{cluster: c, stopping: map[uint64]bool{}, staying: map[uint64]bool{}, leaving: map[uint64]bool{}, groupSurvives: map[string]bool{}}
	statuses, err := c.Nodes()
	if err != nil {
		return nil, err
	}
	for _, s := range statuses {
		works := s.State == metasrvpb.NodeState_NODE_STATE_LIVE && s.Connected && s.StoppingSince.IsZero() && !s.Stat.GetDiskFull()
		k.staying[uint64(s.ID)] = works && !reserved[s.ID] && !slices.Contains(nodes, s.ID)
	}
	for _, id := range nodes {
		s, err := c.Tracker.Node(c.View, id, c.Now)
		if err != nil {
			return nil, err
		}
		k.stopping[uint64(id)] = true
		if name := s.Record.GetInfo().GetGroup(); name != "" {
			if k.groupSurvives[name], err = k.keepsWriter(name); err != nil {
				return nil, err
			}
		}
	}
	for r, err := range procedure.Running(c.View) {
		if err != nil {
			return nil, err
		}
		replaced := r.Spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION && !k.staying[r.Spec.TargetNodeId]
		if replaced || r.Spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA {
			k.leaving[r.Spec.ReplicaId] = true
		}
	}
	return k, nil
}

// keepsWriter reports whether an in-sync node of a group stays that can be its writer.
func (k *nodeCheck) keepsWriter(name string) (bool, error) {
	group, err := heartbeat.Group(k.cluster.View, name)
	if err != nil {
		return false, err
	}
	view, err := k.cluster.Tracker.GroupView(k.cluster.View, group, k.cluster.Now)
	return slices.ContainsFunc(view.Members, func(m heartbeat.GroupMember) bool {
		return m.InSync && m.CanWrite && !m.SetBack && k.staying[uint64(m.ID)]
	}), err
}

// sharedCostFor is costFor for a region in a shared store.
func (k *nodeCheck) sharedCostFor(route *storagepb.RouteRecord, region *storagepb.RegionRecord) string {
	stays := func(id metasrv.NodeID) bool { return k.staying[uint64(id)] }
	owner := observed.LeaderNode(region)
	switch {
	case stays(owner):
		return ""
	case !slices.ContainsFunc(k.cluster.PossibleOwners(route, 0), stays):
		return "would have no datanode that reaches the shared store"
	case k.stopping[uint64(owner)] && control.Quarantined(k.cluster.View):
		return "would get no other owner until the quarantine ends"
	}
	return ""
}

// costFor returns what the stop means for region, or "" if it does no harm.
func (k *nodeCheck) costFor(route *storagepb.RouteRecord, region *storagepb.RegionRecord) string {
	c, left := k.cluster, uint32(0)
	if router.IsShared(route) {
		return k.sharedCostFor(route, region)
	}
	matters := func(r *storagepb.ReplicaRecord) bool { // a node that is down may still serve without a lease
		return k.stopping[r.NodeId] && !c.HasStorageChanged(r) && (r.InSync || !c.Node(metasrv.NodeID(r.NodeId)).Down)
	}
	if !slices.ContainsFunc(region.Replicas, matters) {
		return ""
	}
	leaderNode := observed.LeaderNode(region)
	switch leader, registered := c.Registration(leaderNode); {
	case router.AwaitsRestore(region):
		return "would go on waiting for the comparison after a restore"
	case leader.Group != "" && !k.groupSurvives[leader.Group]:
		return "would have no writer"
	case leader.Group == "" && registered && !leader.KeepsLeases && k.stopping[uint64(leaderNode)]:
		return "would have no leader, because a node that keeps no leases can't be replaced"
	case registered && !leader.KeepsLeases:
		return ""
	}
	blocked := uint32(0) // they store writes, but can't take over
	for _, r := range region.Replicas {
		works := k.staying[r.NodeId] && c.ElectionCondition(region)(r) == router.Reachable
		if cause := c.Fault(region, r).Cause; r.InSync && works && !k.leaving[r.ReplicaId] && (cause == 0 || cause == nodehealth.StorageSlow) {
			left++
			if c.IsBlocked(r) {
				blocked++
			}
		}
	}
	if count := uint32(len(region.Replicas)); route.Replicas > 0 && count > route.Replicas && procedure.OfTable(c.View, metasrv.TableID(route.TableId)) != 0 {
		left -= min(left, count-route.Replicas) // its surplus is about to be removed
	}
	switch {
	case c.AwaitsBuild(region): // it serves no request, and only a restart helps
	case left == 0:
		return "would have no working in-sync replica"
	case left <= blocked:
		return "would have only blocked in-sync replicas, which can't lead. " + nodehealth.LastNodeAdvice
	case left < route.MinInSyncReplicas:
		return "would be below the minimum of in-sync replicas"
	}
	return ""
}
