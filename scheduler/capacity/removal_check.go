package capacity

import (
	"context"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// whyNotRemovable returns why replica placement prevents removing datanode id, or "" if it can be
// removed. It reads each route once.
func (l *Loop) whyNotRemovable(ctx context.Context, settings decision.Settings, o clusterObservation, id metasrv.NodeID) (string, error) {
	if kept := l.Tracker.LastCopy(l.View(), router.Rules{}, id).Region; kept != 0 {
		return fmt.Sprintf("node %d keeps a replaced replica of region %s, which may be the last copy of its rows", id, kept), nil
	}
	if l.Tracker.HasRollbackFolders(id) {
		return fmt.Sprintf("node %d has rollback folders, which may have the last copy of rows", id), nil
	}
	view := l.View()
	placed, err := l.Placed.At(ctx, view)
	if err != nil {
		return "", err
	}
	t := &removalSimulation{view: view, settings: settings, id: id, nodeIndexByID: map[metasrv.NodeID]int{}, sizes: map[metasrv.RegionID]float64{}, checked: map[string]bool{}}
	var bare, nodes []placement.Node
	for i, s := range o.statuses {
		info, reserved := s.Record.GetInfo(), throughputOf(placed[uint64(s.ID)].Reserved)
		n := placement.Node{Labels: info.GetLabels(), Available: isLive(s) && !isLeaving(s.Record), Draining: isLeaving(s.Record)}
		n.Abilities, n.SharedStore = metasrvpb.AbilitiesOf(info.GetAbilities()...), metasrv.StoreID(info.GetSharedStoreId())
		n.LacksDataVersion = s.LacksDataVersion
		t.nodeIndexByID[s.ID], bare = i, append(bare, n)
		n.Disk, n.DiskUsed = float64(info.GetCapacity().GetDiskBytes()), float64(s.Stat.GetDiskUsedBytes())
		n.Capacity, n.Reserved, n.Used = capacityOf(s), reserved, reserved.Max(placement.Throughput{RCUs: s.ReadLoad, WCUs: s.Rates.WCUs})
		nodes = append(nodes, n)
	}
	leaving, known := t.nodeIndexByID[id]
	if !known {
		return fmt.Sprintf("node %d is no datanode", id), nil
	}
	rules := placement.Rules(settings.Rules).All()
	t.leavingIndex, t.labelsOnly, t.cluster = leaving, placement.New(bare, rules), placement.New(nodes, rules)
	for _, r := range l.Tracker.AppendRegions(nil, id) {
		t.sizes[r.Region] = float64(r.Size)
	}
	for route, err := range activeRoutes(ctx, view, router.StoredAfter(view, 0)) {
		if err != nil {
			return "", err
		}
		if why, err := t.simulateTable(route); why != "" || err != nil {
			return why, err
		}
	}
	return "", nil
}

// removalSimulation simulates the removal of a datanode, table by table.
type removalSimulation struct {
	view     state.View
	settings decision.Settings
	// id is the datanode to remove, and leavingIndex is its index in cluster.Nodes.
	id            metasrv.NodeID
	leavingIndex  int
	nodeIndexByID map[metasrv.NodeID]int
	// labelsOnly models the datanodes by their labels alone. cluster also models disk space and
	// throughput, and is updated with each simulated move.
	labelsOnly, cluster *placement.Cluster
	// sizes holds the size in bytes of each replica on the datanode to remove.
	sizes map[metasrv.RegionID]float64
	// checked contains the arguments that unmetConstraint has already checked.
	checked map[string]bool
	// nextTarget is the node index at which the round-robin search for a move target resumes.
	nextTarget int
}

// simulateTable simulates moving the table's replicas off the leaving datanode. It returns why that
// is impossible, or "".
func (t *removalSimulation) simulateTable(route router.StoredRoute) (string, error) {
	wanted, moving, regions, err := t.readRoute(route)
	if err != nil || wanted == 0 {
		return "", err
	}
	table, err := catalog.GetStoredTable(t.view, route.Table)
	if err != nil {
		return "", err
	}
	needs := placement.Region{
		Rules: placement.Rules(t.settings.Rules).IndexesFor(table.ID, table.Name), Abilities: route.RequiredAbilities(), SharedStore: route.SharedStore(),
	}
	why := t.unmetConstraint(needs, wanted)
	if why == "" && len(moving) > 0 && t.settings.Excludes(table.Name) {
		why = "the table is excluded from moves"
	}
	reserved := throughputOf(catalog.ThroughputIn(catalog.TableValue(t.view, route.Table)).PerRegion(regions))
	for i := 0; i < len(moving) && why == ""; i++ {
		moving[i].Rules, moving[i].Abilities, moving[i].SharedStore, moving[i].Reserved = needs.Rules, needs.Abilities, needs.SharedStore, reserved
		why = t.moveReplica(&moving[i])
	}
	if why == "" {
		return "", nil
	}
	return fmt.Sprintf("table %s needs node %d: %s", table.Name, t.id, why), nil
}

// readRoute returns the table's replication factor (see router.ReplicationFactor), its regions on
// the leaving datanode, and its total region count. wanted is 0 if the table belongs to a
// replication group.
func (t *removalSimulation) readRoute(route router.StoredRoute) (wanted int, moving []placement.Region, regions int, err error) {
	counted := false
	err = route.Layouts(func(l router.Layout) {
		regions, wanted = regions+1, max(wanted, len(l.Nodes))
		if counted && !slices.Contains(l.Nodes, t.id) {
			return
		}
		var replicas []int
		for _, id := range l.Nodes {
			if i, is := t.nodeIndexByID[id]; is {
				replicas, counted = append(replicas, i), true
			}
		}
		if slices.Contains(replicas, t.leavingIndex) {
			moving = append(moving, placement.Region{Replicas: replicas, Size: t.sizes[l.Region]})
		}
	})
	switch {
	case !counted:
		wanted = 0
	case route.ReplicationFactor() != 0:
		wanted = route.ReplicationFactor()
	}
	return wanted, moving, regions, err
}

// unmetConstraint describes a placement constraint that the removal would make unsatisfiable, given
// a table's needs and replica count. It returns "" if there is none. It ignores the current
// placement, which may still change.
func (t *removalSimulation) unmetConstraint(needs placement.Region, wanted int) string {
	key := fmt.Sprint(needs.Rules, needs.Abilities, needs.SharedStore, wanted)
	if t.checked[key] {
		return ""
	}
	t.checked[key] = true
	with, without := t.placeRegion(needs, wanted, -1), t.placeRegion(needs, wanted, t.leavingIndex)
	if len(without.Replicas) < len(with.Replicas) {
		return fmt.Sprintf("it wants %d replicas, and only %d other datanodes may have one", wanted, len(without.Replicas))
	}
	for _, rule := range needs.Rules {
		if t.labelsOnly.RuleViolations(without, rule)&^t.labelsOnly.RuleViolations(with, rule) != 0 {
			return fmt.Sprintf("the other datanodes are not enough for the placement rule %s", t.settings.Rules[rule].Name)
		}
	}
	return (t.labelsOnly.Violations(without) &^ t.labelsOnly.Violations(with)).String()
}

// placeRegion greedily places a hypothetical region, skipping the node at index except. The result
// has fewer than wanted replicas if too few datanodes are eligible.
func (t *removalSimulation) placeRegion(needs placement.Region, wanted, except int) *placement.Region {
	r := &needs
	for range wanted {
		best, minViolated := -1, placement.Constraints(0)
		for i, n := range t.labelsOnly.Nodes {
			if i == except || !n.Available || slices.Contains(r.Replicas, i) {
				continue
			}
			if v := t.labelsOnly.Check(r, placement.AddReplica(i)).Violates; !v.HasAny(placement.HardConstraints) && (best < 0 || v < minViolated) {
				best, minViolated = i, v
			}
		}
		if best < 0 {
			break
		}
		r.Replicas = append(r.Replicas, best)
	}
	return r
}

// moveReplica simulates moving r's replica off the leaving datanode. It returns why no datanode can
// accept the replica, or "". A replica with reserved throughput goes to the node with the most
// spare capacity.
func (t *removalSimulation) moveReplica(r *placement.Region) string {
	nodes, best, minViolated := t.cluster.Nodes, -1, placement.Constraints(0)
	free := func(i int) float64 {
		left := nodes[i].Capacity.Plus(-1, nodes[i].Used)
		return left.RCUs*r.Reserved.RCUs + left.WCUs*r.Reserved.WCUs
	}
	for k := range nodes {
		i := (t.nextTarget + k) % len(nodes)
		if !nodes[i].Available || slices.Contains(r.Replicas, i) {
			continue
		}
		// Ignore leader rules, because another replica can lead. unmetConstraint has already
		// verified that a suitable datanode exists.
		v := t.cluster.Check(r, placement.MoveReplica(t.leavingIndex, i)).Violates &^ placement.LeaderRules
		if best < 0 || v < minViolated || v == minViolated && free(i) > free(best) {
			best, minViolated = i, v
		}
		if minViolated == 0 && r.Reserved == (placement.Throughput{}) {
			break
		}
	}
	switch {
	case best < 0:
		return "all other datanodes have a replica of one of its regions"
	case minViolated != 0:
		return "even the best other datanode can't take a replica, because " + minViolated.String()
	}
	to := &nodes[best]
	to.DiskUsed, to.Reserved, to.Used = to.DiskUsed+r.Size, to.Reserved.Plus(1, r.Reserved), to.Used.Plus(1, r.Reserved)
	t.nextTarget = best + 1
	return ""
}
