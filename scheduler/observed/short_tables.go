package observed

import (
	"context"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// maxShortTableNames limits ShortTables.Names.
const maxShortTableNames = 20

// ShortTables describes the tables that got fewer replicas than usual for lack of datanodes, and
// could have more now.
type ShortTables struct {
	// Names has the first of Count tables.
	Count uint64
	Names []metasrv.TableName
	// Replicas is the number of replicas that the first table should have.
	Replicas uint32
}

// shortTables finds the ShortTables. It decodes no route, and skips the tables that MinInSyncRisks
// names. defaultMin is the cluster's minimum of in-sync replicas.
func (x *Index) shortTables(ctx context.Context, nodes []heartbeat.NodeStatus, defaultMin uint32) (found ShortTables, err error) {
	var open []*metasrvpb.NodeInfo
	var fixed hashSet // the nodes whose regions get no further replicas
	for _, n := range nodes {
		info := n.Record.GetInfo()
		load := Counts{}.Load(n)
		switch {
		case n.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE:
		case !info.GetKeepsLeases() || load.Grouped || info.GetSharedStoreId() != 0:
			fixed.add(hashNodeID(n.ID))
		case n.State == metasrvpb.NodeState_NODE_STATE_LIVE && !load.Draining && !load.Unable && !n.LacksDataVersion:
			open = append(open, info)
		}
	}
	settings, err := decision.SettingsOf(x.View)
	if err != nil {
		return found, err
	}
	x.tables.Scan(func(id metasrv.TableID, t routeSummary) bool {
		if !t.isShort || int(t.replicas) >= len(open) || defaultMin > 1 && !t.minIsExplicit || slices.ContainsFunc(t.nodes, fixed.has) {
			return true
		}
		table, lookupErr := catalog.GetStoredTable(x.View, id)
		if lookupErr != nil || table.State != metasrvpb.TableState_TABLE_STATE_PUBLIC { // each route has a table
			return true
		}
		usual := router.UsualReplicas(uint32(t.minInSync))
		if hasEligibleNodes(open, usual, router.Stored(x.View, id).RequiredAbilities(), placement.Rules(settings.Rules).For(id, table.Name)) {
			found.add(table.Name, usual)
		}
		return ctx.Err() == nil
	})
	return found, ctx.Err()
}

func (s *ShortTables) add(name metasrv.TableName, replicas uint32) {
	s.Count++
	if s.Count == 1 {
		s.Replicas = replicas
	}
	if len(s.Names) < maxShortTableNames {
		s.Names = append(s.Names, name)
	}
}

// hasEligibleNodes reports whether n of the nodes may have a replica of a table.
func hasEligibleNodes(nodes []*metasrvpb.NodeInfo, n uint32, required metasrvpb.AbilitySet, rules []placement.Rule) bool {
	for _, info := range nodes {
		if isEligible(info, required, rules) {
			n--
		}
		if n == 0 {
			return true
		}
	}
	return false
}

// isEligible reports whether a node has the abilities and the labels that a table's replicas need.
func isEligible(info *metasrvpb.NodeInfo, required metasrvpb.AbilitySet, rules []placement.Rule) bool {
	return required.MissingIn(info) == 0 && !slices.ContainsFunc(rules, func(r placement.Rule) bool { return !r.Leaders && !r.MatchesLabels(info.GetLabels()) })
}

// IsOutdated reports whether the first table is gone, or has got a number of replicas since s was
// found. The advice for it could then remove a replica.
func (s *ShortTables) IsOutdated(v state.View) bool {
	if s == nil {
		return false
	}
	id, _, found := catalog.NamedTable(v, s.Names[0])
	route := router.Stored(v, id)
	return !found || route.ReplicationFactor() != 0 && !route.HasFallbackReplicas()
}
