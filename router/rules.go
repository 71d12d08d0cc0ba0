package router

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Rules implements heartbeat.Rules. It compares the reports of nodes with the routes.
type Rules struct{}

// IndexedRules is like Rules, but indexes large routes by node. A comparison then takes time in
// proportion to the node's replicas, whatever the size of their tables.
type IndexedRules struct {
	Rules
	cache nodeRegionsCache
}

// NewIndexedRules returns IndexedRules with an empty index.
func NewIndexedRules() *IndexedRules {
	return &IndexedRules{cache: nodeRegionsCache{tables: map[metasrv.TableID]indexedRoute{}}}
}

// Concerns implements heartbeat.Rules. It leaves out nodes whose regions are unchanged.
func (r *IndexedRules) Concerns(current func() state.View, changes []state.Change, f func(metasrv.TableID, []metasrv.NodeID)) error {
	return eachChangedTable(current, changes, nodesOfChangedRegions, func(table metasrv.TableID, nodes []metasrv.NodeID) {
		r.cache.evict(table)
		f(table, nodes)
	})
}

// Agree implements heartbeat.Rules.
func (r *IndexedRules) Agree(
	v state.View, reporter heartbeat.Reporter, table metasrv.TableID, report []heartbeat.RegionReport,
) (heartbeat.ComparisonResult, error) {
	return agree(&r.cache, v, reporter, table, report)
}

var _ heartbeat.Rules = Rules{}

// Placements implements heartbeat.Rules.
func (Rules) Placements(v state.View, f func(heartbeat.Placement)) error { return Placements(v, f) }

// PlacementsOf implements heartbeat.Rules.
func (Rules) PlacementsOf(v state.View, table metasrv.TableID, f func(heartbeat.Placement)) error {
	return PlacementsOf(v, table, f)
}

// Concerns implements heartbeat.Rules.
func (Rules) Concerns(current func() state.View, changes []state.Change, f func(metasrv.TableID, []metasrv.NodeID)) error {
	return EachChangedTable(current, changes, f)
}

// Agree implements heartbeat.Rules. While a restored cluster is in quarantine, it suppresses
// DropRegion, because the node may have data that the restored state lacks. The change feed doesn't
// report the end of the quarantine, so tables with suppressed drops are rechecked on every
// heartbeat.
func (Rules) Agree(
	v state.View, reporter heartbeat.Reporter, table metasrv.TableID, report []heartbeat.RegionReport,
) (heartbeat.ComparisonResult, error) {
	return agree(nil, v, reporter, table, report)
}

// RequiresLease implements heartbeat.LeasePolicyRules. It doesn't decode the regions.
func (Rules) RequiresLease(v state.View, table metasrv.TableID) (required, exists bool) {
	route := routeValue(v, table)
	unclean := (*storagepb.RouteRecord)(nil).ProtoReflect().Descriptor().Fields().ByName("unclean_failover").Number()
	for rest := route; len(rest) > 0; {
		field, _, size := protowire.ConsumeField(rest)
		if size < 0 || field == unclean || field == sharedStoreField { // false is not encoded
			return true, true
		}
		rest = rest[size:]
	}
	return false, route != nil
}

func agree(
	cache *nodeRegionsCache, v state.View, reporter heartbeat.Reporter, table metasrv.TableID, report []heartbeat.RegionReport,
) (heartbeat.ComparisonResult, error) {
	address := func(id metasrv.NodeID) string { return heartbeat.Address(heartbeat.EncodedNode(v, id)) }
	found, err := (&tableComparison{view: v, reporter: reporter, table: table, report: report, address: address}).run(cache)
	if err == nil && reporter.KeepsLeases {
		err = compareSchemas(v, table, report, &found)
	}
	if err != nil || len(found.Instructions) == 0 || reporter.SharedStore != 0 || machine.QuarantineRecord(v) == nil {
		return found, err
	}
	asked := len(found.Instructions)
	found.Instructions = slices.DeleteFunc(found.Instructions, func(i *metasrvpb.Instruction) bool { return i.GetDropRegion() != nil })
	found.Waits = found.Waits || len(found.Instructions) < asked
	return found, nil
}
