package reconcile

import (
	"math"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// dropGuard corrects the drops that Rules derive from a node's list of replicas (rule 30). A
// replica that the list leaves out is not gone, and a replaced replica waits for evidence.
type dropGuard struct {
	Rules
	node *Node
}

// GuardDrops returns rules that drop a replica of this node only if that is safe.
func (c *Node) GuardDrops(rules Rules) Rules { return dropGuard{rules, c} }

// Agree implements Rules. The node's mutex is held.
func (g dropGuard) Agree(v state.View, reporter Reporter, table metasrv.TableID, report []reports.RegionReport) (ComparisonResult, error) {
	c := g.node
	result, err := g.Rules.Agree(v, reporter, table, report)
	if err != nil {
		return result, err
	}
	if unlisted := c.reported.Unlisted.ForTable(table); len(unlisted) > 0 {
		report = reports.Sorted(slices.Concat(report, unlisted))
		whole, err := g.Rules.Agree(v, reporter, table, report)
		if err != nil {
			return result, err
		}
		drops := slices.DeleteFunc(whole.Instructions, func(i *metasrvpb.Instruction) bool { return !isDrop(i) })
		result.Instructions = append(slices.DeleteFunc(result.Instructions, isDrop), drops...)
		result.Gone, result.Waits = whole.Gone, result.Waits || whole.Waits
	}
	if len(result.Gone) > 0 && len(c.reported.Unlisted) == 0 && c.reported.Load.Stat.GetUnlistedReplicas() > 0 {
		return g.dropUnnamed(v, reporter, table, report, result)
	}
	if rules, ok := g.Rules.(EvidenceRules); ok && slices.ContainsFunc(result.Instructions, isDrop) && rules.NeedsEvidence(v, table) {
		result.Instructions = c.holdDrops(table, report, result.Instructions)
		held := c.heldDrops[table]
		held.forkEpochs = forkEpochs(v, rules, held.Replicas)
	} else {
		delete(c.heldDrops, table)
	}
	return result, nil
}

// dropUnnamed is for a node that only counts its unlisted replicas. It assumes that the node still
// has the replicas in result.Gone, in any epoch.
func (g dropGuard) dropUnnamed(
	v state.View, reporter Reporter, table metasrv.TableID, report []reports.RegionReport, result ComparisonResult,
) (ComparisonResult, error) {
	report = slices.Clone(report)
	for _, r := range result.Gone {
		report = append(report, reports.RegionReport{Region: metasrv.RegionID(r.RegionId), Replica: metasrv.ReplicaID(r.ReplicaId), LeaderEpoch: math.MaxInt64})
	}
	whole, err := g.Rules.Agree(v, reporter, table, reports.Sorted(report))
	result.Instructions, result.Gone, result.Waits = whole.Instructions, nil, true
	delete(g.node.heldDrops, table)
	return result, err
}
