package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
)

// PlacementFixMode indicates whether the scheduler will fix a placement rule violation
// automatically, or what prevents it.
type PlacementFixMode int

// The first three values mirror the mode (auto, advise or off) of the scheduler policy that
// enforces placement rules. The last two mean that the scheduler is paused, or that the table is
// excluded from moves.
const (
	PlacementFixAuto PlacementFixMode = iota
	PlacementFixNeedsApproval
	PlacementFixOff
	PlacementFixPaused
	PlacementFixTableExcluded
)

// withPlacementFix adds the steps that let the scheduler correct a placement.
func (p Problem) withPlacementFix(c PlacementFixMode) Problem {
	switch c {
	case PlacementFixNeedsApproval:
		return p.inspect("The policy rules only advises. Look at its decisions", "metactl decision list --policy rules").
			run("Then approve each", "metactl decision approve ID")
	case PlacementFixOff:
		return p.run("The policy rules is off. To let it correct this", "metactl scheduler set rules auto")
	case PlacementFixPaused:
		return p.run("The scheduler is paused. To let it correct this", "metactl scheduler resume")
	case PlacementFixTableExcluded:
		return p.run("Its table is excluded from moves. To let it move", "metactl scheduler include TABLE")
	default:
		return p.run("The policy rules corrects this if other datanodes have free capacity", "metactl status --wait 30m").
			inspect("If it lasts, look for the reason", "metactl scheduler status")
	}
}

// RuleViolated describes n regions that violate a placement rule. region is one example. obstacle
// explains why the rule can't be satisfied, or is "". The map holds the region count of each other
// violated rule.
func RuleViolated(rule string, n uint64, region metasrv.RegionID, obstacle string, others map[string]uint64, c PlacementFixMode) Problem {
	text := fmt.Sprintf("the placement rule %q is violated by %s, such as %s", rule, plural.Count(n, "region"), region)
	if obstacle != "" {
		text += ", and can't be followed: " + obstacle
	}
	var otherRules []string
	for _, name := range slices.Sorted(maps.Keys(others)) {
		otherRules = append(otherRules, fmt.Sprintf("%q by %s", name, plural.Count(others[name], "region")))
	}
	if len(otherRules) > 0 {
		text += ". Also violated: " + strings.Join(otherRules, ", ")
	}
	p := rowOf("violated_rule").problem("%s", text).suchAs(subject{subjectRule, rule}, regionSubject(region))
	if obstacle != "" {
		return p.run("Start datanodes that fit the rule, or remove it", "metactl scheduler rule remove "+shell.Arg(rule))
	}
	return p.withPlacementFix(c)
}

// NodesOverbooked describes a datanode whose reserved throughput exceeds its capacity.
// otherNodeCount is the number of other overbooked datanodes. someExcluded is true if any table is
// excluded from moves.
func NodesOverbooked(node metasrv.NodeID, otherNodeCount int, c PlacementFixMode, someExcluded bool) Problem {
	text := fmt.Sprintf("tables reserve more throughput on node %d than it can serve", node)
	text += countOthers("The same holds for", otherNodeCount, "more node")
	p := rowOf("overbooked_node").problem("%s", text).suchAs(nodeSubject(node)).withPlacementFix(c)
	if someExcluded {
		p = p.run("Excluded tables stay. To let one move", "metactl scheduler include TABLE")
	}
	return p.run("Add a datanode if none has capacity left. To move a replica yourself", fmt.Sprintf("metactl region migrate REGION --from %d", node))
}

// RegionsInOneZone describes n regions whose replicas are all in one zone. region is an example.
// The two node ids are the source and the target of a suggested migration.
func RegionsInOneZone(n uint64, region metasrv.RegionID, zone string, from, to metasrv.NodeID, c PlacementFixMode) Problem {
	return rowOf("regions_in_one_zone").problem("all replicas of %s are in one zone, although there are datanodes in others. "+
		"For example, region %s is only in zone %s", plural.Count(n, "region"), region, zone).
		suchAs(regionSubject(region)).
		withPlacementFix(c).
		run("To move a replica yourself", fmt.Sprintf("metactl region migrate %s --from %d --to %d", region, from, to))
}

// RegionsOnOneHost is like RegionsInOneZone, for regions whose replicas are all on one host.
func RegionsOnOneHost(n uint64, region metasrv.RegionID, host string, from, to metasrv.NodeID, c PlacementFixMode) Problem {
	return rowOf("regions_on_one_host").problem("all replicas of %s are on one host, although there are datanodes on others. "+
		"For example, region %s is only on host %s", plural.Count(n, "region"), region, host).
		suchAs(regionSubject(region)).
		withPlacementFix(c).
		run("To move a replica yourself", fmt.Sprintf("metactl region migrate %s --from %d --to %d", region, from, to))
}
