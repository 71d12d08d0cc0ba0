package regionsim

import (
	"slices"
	"strconv"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// plan has the tables, rules and reservations in a state, without dropped and aborted tables. It
// uses no code of metasrv's placement, and takes labels and capacities from the model's datanodes.
type plan struct {
	tables []plannedTable
	// copies has the running procedures that copy a replica.
	copies []*storagepb.ProcedureSpec
	// placed has what replicas reserve on each node. promised also has the targets of copies.
	placed, promised map[uint64]catalog.Throughput
}

// plannedTable is a table with its rules. perReplica is the throughput that one replica reserves.
type plannedTable struct {
	router.Record
	rules      ruleSet
	perReplica catalog.Throughput
}

func readPlan(v state.View) *plan {
	p := &plan{placed: map[uint64]catalog.Throughput{}, promised: map[uint64]catalog.Throughput{}}
	rules := rulesIn(v)
	for record, err := range router.Tables(v) {
		if err != nil {
			panic(err)
		}
		if s := record.Table.GetState(); s == metasrvpb.TableState_TABLE_STATE_ABORTING || s == metasrvpb.TableState_TABLE_STATE_DROPPING {
			continue
		}
		if router.IsShared(record.Route) { // sharedRegion has their checks
			continue
		}
		regions := record.Route.GetRegions()
		part := func(option string) uint64 {
			if record.Table.GetRetention() != nil {
				return 0
			}
			units, _ := strconv.ParseUint(record.Table.GetSchema().GetOptions()[option], 10, 64) // 0 without the option
			return units / uint64(max(1, len(regions)))
		}
		t := plannedTable{record, rules.of(record.Table.GetName()), catalog.Throughput{RCUs: part(catalog.OptionRCUs), WCUs: part(catalog.OptionWCUs)}}
		p.tables = append(p.tables, t)
		for _, region := range regions {
			for _, node := range nodesOf(region) {
				p.placed[node], p.promised[node] = p.placed[node].Plus(t.perReplica), p.promised[node].Plus(t.perReplica)
			}
		}
	}
	for r, err := range procedure.Running(v) {
		if err != nil {
			panic(err)
		}
		if !procedure.IsCopyingReplica(r) {
			continue
		}
		p.copies = append(p.copies, r.GetSpec())
		to := r.GetSpec().GetTargetNodeId()
		if t, region := p.region(r.GetSpec().GetRegionId()); !slices.Contains(nodesOf(region), to) {
			p.promised[to] = p.promised[to].Plus(t.perReplica)
		}
	}
	return p
}

// table returns a table, or the zero value if the state lacks it.
func (p *plan) table(id uint64) plannedTable {
	if i := slices.IndexFunc(p.tables, func(t plannedTable) bool { return t.Table.GetId() == id }); i >= 0 {
		return p.tables[i]
	}
	return plannedTable{}
}

// region returns a region and its table. The region is nil if the state lacks it.
func (p *plan) region(id uint64) (plannedTable, *storagepb.RegionRecord) {
	t := p.table(uint64(metasrv.RegionID(id).Table()))
	for _, region := range t.Route.GetRegions() {
		if region.GetRegionId() == id {
			return t, region
		}
	}
	return t, nil
}

// nodesOf returns the nodes with a replica of a region.
func nodesOf(region *storagepb.RegionRecord) (nodes []uint64) {
	for _, r := range region.GetReplicas() {
		nodes = append(nodes, r.GetNodeId())
	}
	return nodes
}

// leaderIn returns the node of the region leader, or 0.
func leaderIn(region *storagepb.RegionRecord) uint64 {
	for _, r := range region.GetReplicas() {
		if r.GetReplicaId() == region.GetLeaderReplicaId() {
			return r.GetNodeId()
		}
	}
	return 0
}

// isOverbooked reports whether reserved exceeds the node's capacity, in any kind of unit that is
// set in part. c.mu is held.
func (n *datanode) isOverbooked(reserved, part catalog.Throughput) bool {
	return n.capacity != nil &&
		(part.RCUs > 0 && reserved.RCUs > n.capacity.GetRcusPerSecond() || part.WCUs > 0 && reserved.WCUs > n.capacity.GetWcusPerSecond())
}

// ruleSet has placement rules. Its methods need c.mu.
type ruleSet []*metasrvpb.PlacementRule

func rulesIn(v state.View) ruleSet {
	settings, err := decision.SettingsOf(v)
	if err != nil {
		panic(err)
	}
	return settings.Rules
}

// of returns the rules of a table.
func (s ruleSet) of(table *metasrvpb.TableName) ruleSet {
	return slices.DeleteFunc(slices.Clone(s), func(r *metasrvpb.PlacementRule) bool {
		return r.GetTableName() != nil && r.GetTableName().GetTableName() != table.GetTableName()
	})
}

// allow reports whether a node may have a replica.
func (s ruleSet) allow(n *datanode) bool {
	return !slices.ContainsFunc(s, func(r *metasrvpb.PlacementRule) bool { return !r.GetLeaders() && !n.fits(r) })
}

// letLead reports whether a node has the labels that the rules ask of a region leader.
func (s ruleSet) letLead(n *datanode) bool {
	return !slices.ContainsFunc(s, func(r *metasrvpb.PlacementRule) bool { return r.GetLeaders() && !n.fits(r) })
}

// fits reports whether the node has the labels that a rule asks for. c.mu is held.
func (n *datanode) fits(rule *metasrvpb.PlacementRule) bool {
	labels := n.labels()
	for label, value := range rule.GetRequire() {
		if labels[label] != value {
			return false
		}
	}
	for label, value := range rule.GetForbid() {
		if labels[label] == value {
			return false
		}
	}
	return true
}

// values returns how many values of a label some nodes have. A missing label is one value. c.mu is
// held.
func (c *cluster) values(label string, nodes []uint64) int {
	seen := map[string]bool{}
	for _, id := range nodes {
		seen[c.node(id).labels()[label]] = true
	}
	return len(seen)
}
