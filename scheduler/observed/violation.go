package observed

import (
	"cmp"
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// RuleViolation counts the regions that violate a placement rule.
type RuleViolation struct {
	Rule    string
	Regions uint64
	// Region and Table identify one violating region. Obstacle explains why that region can't
	// satisfy the rule. It is "" if all violations can be fixed.
	Region   metasrv.RegionID
	Table    metasrv.TableName
	Obstacle string
}

// Violations returns one RuleViolation per rule, in the order of rules. It reads the routes of all
// PUBLIC tables to which a rule applies.
//
// It omits violations caused by node failures, which are reported separately. These are regions
// with a replica on a removed node, and leaders that are misplaced only because a node is
// unresponsive.
func (x *Index) Violations(ctx context.Context, nodes []scheduler.NodeLoad, rules placement.Rules) ([]RuleViolation, error) {
	if len(rules) == 0 {
		return nil, nil
	}
	s := violationScan{nodes: nodes, nodeIndexByID: make(map[uint64]int, len(nodes)), violations: make([]RuleViolation, len(rules))}
	s.cluster, _ = scheduler.NewPlacementCluster(nodes, rules.All())
	for i := range nodes {
		s.nodeIndexByID[uint64(nodes[i].ID)] = i
	}
	for i, rule := range rules {
		s.violations[i].Rule = rule.GetName()
	}
	for stored, err := range x.routes(0, func(id metasrv.TableID, _ routeSummary) bool { return !x.nonPublic[id] }) {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		table, err := catalog.GetStoredTable(x.View, stored.Table)
		if err != nil {
			return nil, err
		}
		if s.region.Rules = rules.IndexesFor(table.ID, table.Name); len(s.region.Rules) == 0 {
			continue
		}
		if err := s.addTable(table.Name, stored); err != nil {
			return nil, err
		}
	}
	return s.violations, nil
}
