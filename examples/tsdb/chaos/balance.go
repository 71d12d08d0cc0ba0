package main

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// loadWindow takes the place of the 10 minutes after which metasrv plans. regionRest takes the
	// place of the hours for which a region stays after a change.
	loadWindow = 10 * time.Second
	regionRest = 20 * time.Second
	// memberStorms says that members of metasrv are disturbed in every third storm, from the first.
	// A new metasrv leader moves nothing until it knows the loads.
	memberStorms = 3
	// memberCrash is the fault of datanodes that also takes the metasrv leader.
	memberCrash = "metasrv leader dies"
)

// balanceSpeeds are the speeds of the datanodes, as parts of a core. Equal datanodes would give the
// policy little to do.
var balanceSpeeds = []float64{1, 1, 0.5, 0.5, 0.25}

// allowMoves lets metasrv move regions because of their load, or forbids it.
func (c *chaos) allowMoves(ctx context.Context, mode metasrvpb.PolicyMode) error {
	changes := []*metasrvpb.ConfigureSchedulerRequest{{Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: &metasrvpb.SchedulerLimits{
		MoveRestMs: proto.Uint64(uint64(regionRest.Milliseconds())), LeaderRestMs: proto.Uint64(uint64(regionRest.Milliseconds())),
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

// endMoves forbids further moves, so that the cluster can settle. It returns an error if a long run
// had none, because such a run proves nothing about them.
func (c *chaos) endMoves() error {
	c.faults.insist("metasrv moves no more regions", func(ctx context.Context) error {
		return c.allowMoves(ctx, metasrvpb.PolicyMode_POLICY_MODE_OFF)
	})
	c.countMoves()
	states := map[metasrvpb.DecisionState]int{}
	for _, state := range c.moves {
		states[state]++
	}
	done := states[metasrvpb.DecisionState_DECISION_STATE_DONE]
	c.out.Print("metasrv has executed %d changes because of load, and %d have failed", done, states[metasrvpb.DecisionState_DECISION_STATE_FAILED])
	if done == 0 && c.duration >= everyFault {
		return fmt.Errorf("seed %d: metasrv has moved nothing because of load in %s", c.seed, c.duration)
	}
	return nil
}

// countMoves notes the moves that metasrv has decided on. A restore forgets them.
func (c *chaos) countMoves() {
	if !c.balance {
		return
	}
	c.faults.insist("metasrv lists its decisions", func(ctx context.Context) error {
		list, err := c.client.Scheduler().ListDecisions(ctx, &metasrvpb.ListDecisionsRequest{})
		for _, d := range list.GetDecisions() {
			if d.GetRegionId() != 0 {
				c.moves[d.GetDecisionId()] = d.GetState()
			}
		}
		return err
	})
}

// sparesMembers reports whether a fault is left out, so that a metasrv leader leads long enough to
// balance the load. storm counts from 0.
func (c *chaos) sparesMembers(storm int, l *lane, f fault) bool {
	return c.balance && storm%memberStorms != 0 && (l.alone != nil || named(f, memberCrash))
}
