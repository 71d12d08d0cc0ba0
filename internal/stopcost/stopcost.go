// Package stopcost finds the regions and groups that would refuse writes if some datanodes stopped.
package stopcost

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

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

// maxListedRegions limits StopVerdict.region_ids, and maxListedNodes the nodes in a reason.
const maxListedRegions, maxListedNodes = 100, 20

// Stop is a planned stop of datanodes.
type Stop struct {
	Nodes []metasrv.NodeID
	// Reserved has the nodes that count as stopped.
	Reserved map[metasrv.NodeID]bool
	// Responded tells for each probed node whether it has responded. Other nodes are judged by
	// their last heartbeats.
	Responded map[metasrv.NodeID]bool
}

// nodeCheck finds what the stop of some datanodes would cost.
type nodeCheck struct {
	cluster *observed.Cluster
	// stopping has the nodes in question. staying has the other nodes that can be
	// relied on.
	stopping, staying map[uint64]bool
	// silent has the other nodes that don't respond, and flapping has those on probation.
	silent, flapping map[uint64]bool
	// consulted has the nodes on which the result depends. missed has those of the regions and
	// groups that the stop would harm.
	consulted, missed map[uint64]bool
	// leaving has the replicas that procedures are about to remove without a replacement.
	leaving map[uint64]bool
	// groupSurvives tells for each group with a stopping node whether it keeps a possible writer.
	groupSurvives map[string]bool
}

// CheckNodes adds the cost of stop to verdict. It returns the nodes that it has counted as working
// although they were not probed. It returns ErrNodeNotFound for an unknown node.
func CheckNodes(
	ctx context.Context, c *observed.Cluster, index *observed.Index, stop Stop, verdict *metasrvpb.StopVerdict,
) (assumed []metasrv.NodeID, err error) {
	check, err := newNodeCheck(c, stop)
	if err != nil {
		return nil, err
	}
	route, byCost := &storagepb.RouteRecord{}, map[string]int{}
	for stored, err := range index.RoutesOnNodes(stop.Nodes) {
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = stored.Decode(route)
		}
		if err != nil {
			return nil, err
		}
		for _, region := range route.Regions {
			if cost := check.costFor(route, region); cost != "" {
				byCost[cost]++
				for _, r := range region.Replicas {
					check.missed[r.NodeId] = true
				}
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
	verdict.Reasons = slices.Concat(verdict.Reasons,
		check.nameMissed(check.silent, "doesn't respond", "don't respond"),
		check.nameMissed(check.flapping, "is on probation after repeated outages", "are on probation after repeated outages"))
	for id := range check.consulted {
		if _, probed := stop.Responded[metasrv.NodeID(id)]; check.staying[id] && !probed {
			assumed = append(assumed, metasrv.NodeID(id))
		}
	}
	return assumed, nil
}

// nameMissed returns a reason that names the given nodes, if they could have changed a no. The verb
// has singularForm for one node, and pluralForm for several.
func (k *nodeCheck) nameMissed(nodes map[uint64]bool, singularForm, pluralForm string) []string {
	var names []string
	for _, id := range slices.Sorted(maps.Keys(k.missed)) {
		if nodes[id] {
			names = append(names, fmt.Sprint(id))
		}
	}
	switch n := len(names); {
	case n == 0:
		return nil
	case n == 1:
		return []string{"node " + names[0] + " " + singularForm}
	case n > maxListedNodes:
		return []string{fmt.Sprintf("nodes %s and %d more %s", strings.Join(names[:maxListedNodes], ", "), n-maxListedNodes, pluralForm)}
	}
	return []string{"nodes " + strings.Join(names, ", ") + " " + pluralForm}
}

// stays reports whether a node can be relied on, and records that the result depends on it.
func (k *nodeCheck) stays(node uint64) bool {
	k.consulted[node] = true
	return k.staying[node]
}

// anyStays reports whether one of the nodes can be relied on. It consults all of them, so that they
// are probed together.
func (k *nodeCheck) anyStays(nodes []metasrv.NodeID) (found bool) {
	for _, id := range nodes {
		found = k.stays(uint64(id)) || found
	}
	if !found {
		for _, id := range nodes {
			k.missed[uint64(id)] = true
		}
	}
	return found
}

func newNodeCheck(c *observed.Cluster, stop Stop) (*nodeCheck, error) {
	k := &nodeCheck{
		cluster: c, stopping: map[uint64]bool{}, staying: map[uint64]bool{}, silent: map[uint64]bool{}, flapping: map[uint64]bool{},
		consulted: map[uint64]bool{}, missed: map[uint64]bool{}, leaving: map[uint64]bool{}, groupSurvives: map[string]bool{},
	}
	statuses, err := c.Nodes()
	if err != nil {
		return nil, err
	}
	for _, s := range statuses {
		if slices.Contains(stop.Nodes, s.ID) {
			continue
		}
		responded, probed := stop.Responded[s.ID]
		responds := s.State == metasrvpb.NodeState_NODE_STATE_LIVE && s.Connected && (responded || !probed)
		k.silent[uint64(s.ID)] = !responds
		k.flapping[uint64(s.ID)] = responds && s.Fault.Cause == nodehealth.Flapping
		k.staying[uint64(s.ID)] = responds && s.StoppingSince.IsZero() && !s.Stat.GetDiskFull() && !stop.Reserved[s.ID]
	}
	for _, id := range stop.Nodes {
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
		replaced := r.Spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION && !k.stays(r.Spec.TargetNodeId)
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
	var writers []metasrv.NodeID
	for _, m := range view.Members {
		if m.InSync && m.CanWrite && !m.SetBack {
			writers = append(writers, m.ID)
		}
	}
	return k.anyStays(writers), err
}

// sharedCostFor is costFor for a region in a shared store.
func (k *nodeCheck) sharedCostFor(route *storagepb.RouteRecord, region *storagepb.RegionRecord) string {
	owner := observed.LeaderNode(region)
	switch {
	case k.stays(uint64(owner)):
		return ""
	case !k.anyStays(k.cluster.PossibleOwners(route, 0)):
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
	var blocked, behindQueries uint32 // they store writes, but can't take over
	for _, r := range region.Replicas {
		works := r.CountsAsInSync() && k.stays(r.NodeId) && c.ElectionCondition(region)(r) == router.Reachable
		if f := c.Fault(region, r); works && !k.leaving[r.ReplicaId] && (f.Cause == 0 || f.Cause == nodehealth.StorageSlow || f.IsQuery()) {
			left++
			if c.IsBlocked(r) {
				blocked++
			} else if f.IsQuery() {
				behindQueries++
			}
		}
	}
	if count := uint32(len(region.Replicas)); route.Replicas > 0 && count > route.Replicas && procedure.OfTable(c.View, metasrv.TableID(route.TableId)) != 0 {
		left -= min(left, count-route.Replicas) // its surplus is about to be removed
	}
	// A replica behind a query may stop in any case, because that ends the query.
	stopsWithoutQuery := func(r *storagepb.ReplicaRecord) bool { return matters(r) && !c.Fault(region, r).IsQuery() }
	switch {
	case c.AwaitsBuild(region): // it serves no request, and only a restart helps
	case left == 0:
		return "would have no working in-sync replica"
	case left <= blocked:
		return "would have only blocked in-sync replicas, which can't lead. " + nodehealth.LastNodeAdvice
	case left <= blocked+behindQueries && slices.ContainsFunc(region.Replicas, stopsWithoutQuery):
		return "would have only in-sync replicas that wait behind queries, which can't lead"
	case left < route.MinInSyncReplicas:
		return "would be below the minimum of in-sync replicas"
	}
	return ""
}
