package main

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// loadWindow and regionCooldown shorten two settings of the scheduler: the planning interval
	// (usually 10 minutes), and the time between two moves of a region (usually hours).
	loadWindow     = 10 * time.Second
	regionCooldown = 20 * time.Second
	// roundsPerMemberFault limits metasrv member faults to every third round when testing
	// balancing. A new leader needs time to collect load history before it moves regions.
	roundsPerMemberFault = 3
	// leaderCrashFault is the name prefix of the datanode fault that also kills the metasrv leader.
	leaderCrashFault = "metasrv leader dies"
)

// balanceSpeeds are the datanodes' speeds, as fractions of a core. They are unequal, so that the
// balancer has work to do.
var balanceSpeeds = []float64{1, 1, 0.5, 0.5, 0.25}

// setBalancingMode sets the mode of the load balancing policies, and shortens their cooldowns.
func (c *chaosRun) setBalancingMode(ctx context.Context, mode metasrvpb.PolicyMode) error {
	changes := []*metasrvpb.ConfigureSchedulerRequest{{Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: &metasrvpb.SchedulerLimits{
		MoveRestMs: proto.Uint64(uint64(regionCooldown.Milliseconds())), LeaderRestMs: proto.Uint64(uint64(regionCooldown.Milliseconds())),
	}}}}
	for _, policy := range []metasrvpb.SchedulerPolicy{
		metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF,
	} {
		changes = append(changes, &metasrvpb.ConfigureSchedulerRequest{
			Change: &metasrvpb.ConfigureSchedulerRequest_Policy{Policy: &metasrvpb.PolicySetting{Policy: policy, Mode: mode}},
		})
	}
	for _, change := range changes {
		if _, err := c.client.Scheduler().ConfigureScheduler(ctx, change); err != nil {
			return fmt.Errorf("configure the scheduler: %w", err)
		}
	}
	return nil
}

// stopBalancing turns load balancing off, so that the cluster can settle. It returns an error if a
// long run moved no region, because such a run has not tested balancing.
func (c *chaosRun) stopBalancing() error {
	c.faults.retry("metasrv moves no more regions", func(ctx context.Context) error {
		return c.setBalancingMode(ctx, metasrvpb.PolicyMode_POLICY_MODE_OFF)
	})
	c.recordMoves()
	states := map[metasrvpb.DecisionState]int{}
	for _, state := range c.moves {
		states[state]++
	}
	done := states[metasrvpb.DecisionState_DECISION_STATE_DONE]
	c.out.Print("metasrv has executed %d changes because of load, and %d have failed", done, states[metasrvpb.DecisionState_DECISION_STATE_FAILED])
	if done == 0 && c.duration >= fullCoverageDuration {
		return fmt.Errorf("%s: metasrv has moved nothing because of load in %s", c.origin(), c.duration)
	}
	return nil
}

// recordMoves copies the scheduler's move decisions to c.moves, so that they can be counted even
// after a restore erases them.
func (c *chaosRun) recordMoves() {
	if !c.balance {
		return
	}
	c.faults.retry("metasrv lists its decisions", func(ctx context.Context) error {
		list, err := c.client.Scheduler().ListDecisions(ctx, &metasrvpb.ListDecisionsRequest{})
		for _, d := range list.GetDecisions() {
			if d.GetRegionId() != 0 {
				c.moves[d.GetDecisionId()] = d.GetState()
			}
		}
		return err
	})
}

// shouldSkipMemberFault reports whether to skip f in the given round (0-based), so that one metasrv
// leader lasts long enough to balance the load.
func (c *chaosRun) shouldSkipMemberFault(round int, l *faultLane, f fault) bool {
	return c.balance && round%roundsPerMemberFault != 0 && (l.exclusive != nil || matchesPrefix(f, leaderCrashFault))
}
