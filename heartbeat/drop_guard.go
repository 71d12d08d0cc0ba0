package heartbeat

import (
	"cmp"
	"math"
	"slices"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// dropGuard corrects the drops that Rules derive from a node's list of replicas (rule 30). A
// replica that the list leaves out is not gone, and a replaced replica waits for evidence.
type dropGuard struct {
	Rules
	node *nodeState
}

// Agree implements Rules. The node's mutex is held.
func (g dropGuard) Agree(v state.View, reporter Reporter, table metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
	ns := g.node
	result, err := g.Rules.Agree(v, reporter, table, report)
	if err != nil {
		return result, err
	}
	if unlisted := ns.unlisted.forTable(table); len(unlisted) > 0 {
		report = sortedReports(slices.Concat(report, unlisted))
		whole, err := g.Rules.Agree(v, reporter, table, report)
		if err != nil {
			return result, err
		}
		drops := slices.DeleteFunc(whole.Instructions, func(i *metasrvpb.Instruction) bool { return !isDrop(i) })
		result.Instructions = append(slices.DeleteFunc(result.Instructions, isDrop), drops...)
		result.Gone, result.Waits = whole.Gone, result.Waits || whole.Waits
	}
	if len(result.Gone) > 0 && len(ns.unlisted) == 0 && ns.load.stat.GetUnlistedReplicas() > 0 {
		return g.dropUnnamed(v, reporter, table, report, result)
	}
	if rules, ok := g.Rules.(EvidenceRules); ok && slices.ContainsFunc(result.Instructions, isDrop) && rules.NeedsEvidence(v, table) {
		result.Instructions = ns.holdDrops(table, report, result.Instructions)
	} else {
		delete(ns.heldDrops, table)
	}
	return result, nil
}

// dropUnnamed is for a node that only counts its unlisted replicas. It assumes that the node still
// has the replicas in result.Gone, in any epoch.
func (g dropGuard) dropUnnamed(
	v state.View, reporter Reporter, table metasrv.TableID, report []RegionReport, result ComparisonResult,
) (ComparisonResult, error) {
	report = slices.Clone(report)
	for _, r := range result.Gone {
		report = append(report, RegionReport{Region: metasrv.RegionID(r.RegionId), Replica: metasrv.ReplicaID(r.ReplicaId), LeaderEpoch: math.MaxInt64})
	}
	whole, err := g.Rules.Agree(v, reporter, table, sortedReports(report))
	result.Instructions, result.Gone, result.Waits = whole.Instructions, nil, true
	delete(g.node.heldDrops, table)
	return result, err
}

// recordUnlisted replaces the node's unlisted replicas. ns.mu is held.
func (ns *nodeState) recordUnlisted(stats []*metasrvpb.RegionStat) {
	ns.recordDamage(stats)
	before := ns.unlisted
	ns.unlisted = nil
	for _, s := range stats {
		ns.unlisted = append(ns.unlisted, reportOf(s))
	}
	if slices.Equal(before, sortedReports(ns.unlisted)) {
		return
	}
	var table metasrv.TableID
	for _, r := range slices.Concat(before, ns.unlisted) {
		if r.Region.Table() == table {
			continue
		}
		if table = r.Region.Table(); !slices.Equal(before.forTable(table), ns.unlisted.forTable(table)) {
			ns.addDirtyTables(table)
		}
	}
}

// sortedReports sorts reports in place, and returns them.
func sortedReports(reports regionReports) regionReports {
	slices.SortFunc(reports, func(a, b RegionReport) int {
		return cmp.Or(cmp.Compare(a.Region, b.Region), cmp.Compare(a.Replica, b.Replica))
	})
	return reports
}
