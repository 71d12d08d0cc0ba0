package regionsim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// violationReportTimeout is how long a violation may be missing in the status. metasrv looks for
// violations every 15 s.
const violationReportTimeout = 20 * time.Second

// violation is a violated rule or an overbooked node. The status must have a problem of the kind,
// whose text contains named.
type violation struct{ what, kind, named string }

// watchViolations checks that the status names each lasting violation, until the cluster ends. A
// new metasrv leader may first wait until each node is heard or down.
func (c *cluster) watchViolations() {
	since, reported := map[violation]time.Time{}, map[violation]bool{}
	for c.pause(time.Second) {
		c.mu.Lock()
		found := c.violations(c.quorum.View())
		c.mu.Unlock()
		maps.DeleteFunc(since, func(v violation, _ time.Time) bool { return !found[v] })
		var due []violation
		for v := range found {
			if since[v].IsZero() || time.Since(c.quorum.heardFrom()) < c.timeouts.downAfter {
				since[v] = time.Now()
			}
			if time.Since(since[v]) > violationReportTimeout && !reported[v] {
				due = append(due, v)
			}
		}
		for _, v := range c.unreportedViolations(due) {
			c.mu.Lock()
			if reported[v] = c.violations(c.quorum.View())[v]; reported[v] {
				c.problem("the status has not named a violation for %s: %s", time.Since(since[v]).Round(time.Second), v.what)
			}
			c.mu.Unlock()
		}
	}
}

// unreportedViolations returns the violations that the status lacks. It returns none without a
// response from the current metasrv leader.
func (c *cluster) unreportedViolations(all []violation) []violation {
	if len(all) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, 500*time.Millisecond)
	defer cancel()
	status, err := c.operator.Cluster().Status(ctx, &metasrvpb.StatusRequest{})
	if err != nil || !status.GetLeaderReady() || !c.isSettled() {
		return nil
	}
	healthy := health.Evaluate(health.Cluster{Leader: status}).State == health.Healthy
	return slices.DeleteFunc(all, func(v violation) bool {
		return !healthy && slices.ContainsFunc(status.GetProblems(), func(p *metasrvpb.Problem) bool {
			return p.GetKind() == v.kind && strings.Contains(p.GetText(), v.named)
		})
	})
}

// violations returns the violated rules and the overbooked nodes. c.mu is held.
func (c *cluster) violations(v state.View) map[violation]bool {
	p, found := readPlan(v), map[violation]bool{}
	for _, t := range p.tables {
		if t.Table.GetState() != metasrvpb.TableState_TABLE_STATE_PUBLIC || slices.ContainsFunc(t.Route.GetRegions(), router.AwaitsRestore) {
			continue
		}
		for _, rule := range t.rules {
			for _, region := range t.Route.GetRegions() {
				if c.violates(v, region, rule, t.rules) {
					what := fmt.Sprintf("region %d violates %v", region.GetRegionId(), rule)
					found[violation{what, "violated_rule", fmt.Sprintf("%q", rule.GetName())}] = true
				}
			}
		}
	}
	for _, id := range c.candidates(nil, v) {
		if c.node(id).isOverbooked(p.placed[id], p.placed[id]) {
			found[violation{fmt.Sprintf("node %d is overbooked", id), "overbooked_node", ""}] = true
		}
	}
	return found
}

// violates reports whether a region violates one of its rules. Silent and removed nodes are
// problems of their own, so a violation that they may explain doesn't count. c.mu is held.
func (c *cluster) violates(v state.View, region *storagepb.RegionRecord, rule *metasrvpb.PlacementRule, all ruleSet) bool {
	nodes := nodesOf(region)
	if slices.ContainsFunc(nodes, func(id uint64) bool {
		_, registered := heartbeat.Registration(v, metasrv.NodeID(id))
		return !registered
	}) {
		return false
	}
	fitting := slices.DeleteFunc(slices.Clone(nodes), func(id uint64) bool { return !c.node(id).fits(rule) })
	switch label := rule.GetSpread(); {
	case rule.GetLeaders():
		// All nodes are silent for a metasrv leader that is cut off from them.
		heard := func(id uint64) bool { return c.node(id).isSteady() && time.Since(c.unreached) > simultaneousWindow }
		return !slices.Contains(fitting, leaderIn(region)) && (len(fitting) == 0 || slices.ContainsFunc(fitting, heard))
	case label != "":
		return c.values(label, nodes) < min(len(nodes), c.values(label, c.candidates(all, v)))
	}
	return len(fitting) < len(nodes)
}
