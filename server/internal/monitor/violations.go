package monitor

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// placementViolations lists the violated placement rules and the datanodes with more reserved
// throughput than capacity.
type placementViolations struct {
	rules      []observed.RuleViolation
	overbooked []metasrv.NodeID
	// missingAbility is nil if all datanodes have the abilities that their replicas require.
	missingAbility *health.Problem
}

// refreshViolations updates m.violations. It does nothing while any datanode's liveness is unknown,
// because rules could wrongly appear unsatisfiable.
func (m *Monitor) refreshViolations(ctx context.Context, index *observed.Index, nodes []heartbeat.NodeStatus) error {
	if slices.ContainsFunc(nodes, func(n heartbeat.NodeStatus) bool {
		return n.Role != metasrvpb.NodeRole_NODE_ROLE_FRONTEND && n.State == metasrvpb.NodeState_NODE_STATE_UNKNOWN
	}) {
		return nil
	}
	set, err := decision.SettingsOf(index.View)
	if err != nil {
		return err
	}
	counts, err := m.member.ReplicaCounter().At(ctx, index.View)
	if err != nil {
		return err
	}
	result, loads := &placementViolations{missingAbility: m.missingAbilityProblem(nodes)}, counts.Loads(nodes)
	for i := range loads {
		if n := loads[i].ToPlacementNode(); n.Available && n.IsOverbooked() {
			result.overbooked = append(result.overbooked, loads[i].ID)
		}
	}
	if result.rules, err = index.Violations(ctx, loads, set.Rules); err != nil {
		return err
	}
	m.violations.Store(result)
	return nil
}

// violationProblems describes the violations. The suggested remedies depend on the scheduler
// settings.
func violationProblems(s *snapshot) (problems []health.Problem) {
	if s.violations == nil || s.scheduler == nil {
		return nil
	}
	v, set := s.violations, *s.scheduler
	if v.missingAbility != nil {
		problems = append(problems, *v.missingAbility)
	}
	// Report all violated rules as one problem. List first a rule that the scheduler can't fix by
	// itself, if there is one.
	var worst *observed.RuleViolation
	others := map[string]uint64{}
	for i, r := range v.rules {
		exists := slices.ContainsFunc(set.Rules, func(rule *metasrvpb.PlacementRule) bool { return rule.GetName() == r.Rule })
		if !exists || r.Regions == 0 {
			continue
		}
		if others[r.Rule] = r.Regions; worst == nil || worst.Obstacle == "" && r.Obstacle != "" {
			worst = &v.rules[i]
		}
	}
	if worst != nil {
		delete(others, worst.Rule)
		c := tablePlacementFixMode(worst.Table, set, s.now)
		problems = append(problems, health.RuleViolated(worst.Rule, worst.Regions, worst.Region, worst.Obstacle, others, c))
	}
	if n := len(v.overbooked); n > 0 {
		problems = append(problems, health.NodesOverbooked(v.overbooked[0], n-1, placementFixMode(set, s.now), len(set.ExcludedTables) > 0))
	}
	return problems
}

// tablePlacementFixMode returns whether and how the scheduler fixes placement violations of the
// given table.
func tablePlacementFixMode(table metasrv.TableName, set decision.Settings, now time.Time) health.PlacementFixMode {
	if set.Excludes(table) {
		return health.PlacementFixTableExcluded
	}
	return placementFixMode(set, now)
}

// placementFixMode returns whether and how the scheduler fixes placement violations, ignoring table
// exclusions.
func placementFixMode(set decision.Settings, now time.Time) health.PlacementFixMode {
	switch mode := set.Mode(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES); {
	case mode == metasrvpb.PolicyMode_POLICY_MODE_OFF:
		return health.PlacementFixOff
	case set.PauseReason(now) != "":
		return health.PlacementFixPaused
	case mode == metasrvpb.PolicyMode_POLICY_MODE_ADVISE:
		return health.PlacementFixNeedsApproval
	}
	return health.PlacementFixAuto
}

// missingAbilityProblem describes the datanodes that lack required abilities, or returns nil.
func (m *Monitor) missingAbilityProblem(nodes []heartbeat.NodeStatus) (problem *health.Problem) {
	others := 0
	for _, n := range slices.Backward(nodes) { // the first node is named
		if missing, replicas := m.member.ReplicaCounter().MissingAbilities(n); missing != 0 {
			problem = new(health.NodeLacksAbilities(n.ID, missing, replicas, others))
			others++
		}
	}
	return problem
}
