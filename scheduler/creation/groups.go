package creation

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// placeTable chooses the nodes of a new table. It places regions on whole datanode groups if group
// is set, or if all datanodes belong to groups. Otherwise it chooses individual datanodes. loads
// and statuses are parallel slices.
func placeTable(
	view state.View, group string, statuses []heartbeat.NodeStatus, loads []scheduler.NodeLoad, req scheduler.Request,
) ([][]scheduler.Assignment, error) {
	grouped, alone := false, false
	for i, status := range statuses {
		grouped = grouped || loads[i].Grouped
		alone = alone || !loads[i].Grouped && status.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE && loads[i].Info.GetSharedStoreId() == 0
	}
	if group == "" && (alone || !grouped || req.SharedStore != 0) {
		return scheduler.Policy{}.Place(loads, req)
	}
	return placeInGroups(view, group, statuses, loads, req)
}

// placeInGroups places each region on one datanode group. The group's writer becomes the region
// leader, and its other live nodes become followers. A group is eligible only if the placement
// rules allow all its live nodes.
func placeInGroups(
	view state.View, group string, statuses []heartbeat.NodeStatus, loads []scheduler.NodeLoad, req scheduler.Request,
) ([][]scheduler.Assignment, error) {
	if group != "" {
		if _, err := heartbeat.Group(view, group); err != nil {
			return nil, err
		}
	}
	followers := make(map[metasrv.NodeID][]scheduler.Assignment)
	var writers []scheduler.NodeLoad
	constraints, region := scheduler.NewPlacementCluster(loads, req.Rules())
	isForbidden := func(i int) bool {
		return constraints.Check(&region, placement.AddReplica(i)).Violates.HasAny(placement.LabelRules)
	}
	refusal, forbidden := metasrv.ErrTooFewDatanodes, ""
	for g, err := range heartbeat.Groups(view) {
		if err != nil {
			return nil, err
		}
		live := liveMembers(g, statuses)
		writer := slices.IndexFunc(live, func(i int) bool { return uint64(statuses[i].ID) == g.WriterNodeId })
		if writer < 0 || len(live) < req.Replicas || group != "" && g.Name != group {
			continue
		}
		if slices.ContainsFunc(live, isForbidden) {
			forbidden = fmt.Sprintf(". A node of group %q is forbidden by %s", g.Name, scheduler.FormatLabelRules(req.Rules()))
			continue
		}
		if k := slices.IndexFunc(live, func(i int) bool { return req.Abilities.MissingIn(loads[i].Info) != 0 }); k >= 0 {
			n := loads[live[k]]
			refusal, forbidden = metasrv.ErrNodeLacksAbility, fmt.Sprintf(". Node %d of group %q lacks %s", n.ID, g.Name, req.Abilities.MissingIn(n.Info).Phrase())
			continue
		}
		if k := slices.IndexFunc(live, func(i int) bool { return loads[i].LacksDataVersion }); k >= 0 {
			forbidden = fmt.Sprintf(". Node %d of group %q lacks the data version of its cohort", loads[live[k]].ID, g.Name)
			continue
		}
		load := loads[live[writer]]
		load.Grouped = false
		writers = append(writers, load)
		for _, i := range slices.Delete(live, writer, writer+1) {
			followers[load.ID] = append(followers[load.ID], scheduler.Assignment{Node: loads[i].ID, Incarnation: loads[i].Incarnation})
		}
	}
	if len(writers) == 0 {
		return nil, refusal.With(
			"no group of nodes that may be chosen has a live writer and %d live nodes: see metactl group list%s", max(1, req.Replicas), forbidden)
	}
	req.Replicas = 1
	placed, err := scheduler.Policy{}.Place(writers, req)
	if err != nil {
		return nil, err
	}
	for i, replicas := range placed {
		placed[i] = append(replicas, followers[replicas[0].Node]...)
	}
	return placed, nil
}

// liveMembers returns the live nodes of group g, as indexes into statuses.
func liveMembers(g *storagepb.GroupRecord, statuses []heartbeat.NodeStatus) []int {
	var live []int
	for i, status := range statuses {
		if status.Record.GetInfo().GetGroup() == g.Name && status.State == metasrvpb.NodeState_NODE_STATE_LIVE {
			live = append(live, i)
		}
	}
	return live
}
