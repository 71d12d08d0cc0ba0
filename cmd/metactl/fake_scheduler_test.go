package main

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/capacity"
)

// fakeScheduler responds with fixed decisions and settings.
type fakeScheduler struct {
	metasrvpb.UnimplementedSchedulerServer
	*fakeMember
}

func fakeSettings() *metasrvpb.SchedulerSettings {
	return &metasrvpb.SchedulerSettings{
		Policies: []*metasrvpb.PolicySetting{
			{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, Mode: metasrvpb.PolicyMode_POLICY_MODE_AUTO},
			{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF, Mode: metasrvpb.PolicyMode_POLICY_MODE_ADVISE,
				Reason: "3 of its last 5 changes failed", SetBack: true},
		},
		CopiesPerNode: 2, MoveRestMs: 14_400_000, LeaderRestMs: 3_600_000,
		AddNodeAheadMs: 21_600_000, RemoveNodePastMs: 604_800_000, AddNodeRestMs: 1_800_000, RemoveNodeRestMs: 86_400_000,
	}
}

func fakeDecisions() []*metasrvpb.Decision {
	cpu := &metasrvpb.TableName{CatalogName: "greptime", SchemaName: "public", TableName: "cpu"}
	return []*metasrvpb.Decision{
		{
			DecisionId: 12, Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF, Kind: metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER,
			State: metasrvpb.DecisionState_DECISION_STATE_PROPOSED, RegionId: regionAt(1024, 1), TableName: cpu, FromNodeId: 1, ToNodeId: 2,
			DecidedAtMs: fakeCreated + 60_000,
			Reason:      "node 1 is used by 93 %; node 2 has a replica of the region and is used by 41 %",
			Before:      &metasrvpb.LoadBalance{FromUtilisation: 0.93, ToUtilisation: 0.41, MeanUtilisation: 0.58, Spread: 0.31},
		},
		{
			DecisionId: 11, Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA,
			State: metasrvpb.DecisionState_DECISION_STATE_DONE, RegionId: regionAt(1024, 0), TableName: cpu, FromNodeId: 2, ToNodeId: 3,
			Reason:   "in the next 2 hours node 2 is expected at 88 %, node 3 at 30 %, the mean at 58 %; this takes 19.0 % from node 2",
			Before:   &metasrvpb.LoadBalance{FromUtilisation: 0.88, ToUtilisation: 0.3, MeanUtilisation: 0.58, Spread: 0.41},
			Expected: &metasrvpb.LoadBalance{FromUtilisation: 0.69, ToUtilisation: 0.49, MeanUtilisation: 0.58, Spread: 0.2},
			Measured: &metasrvpb.LoadBalance{FromUtilisation: 0.7, ToUtilisation: 0.47, MeanUtilisation: 0.57, Spread: 0.21},
			Alternatives: []*metasrvpb.Alternative{
				{Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, RegionId: regionAt(1025, 0), FromNodeId: 2, ToNodeId: 3, Gain: 0.9},
				{Kind: metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER, RegionId: regionAt(1024, 0), FromNodeId: 2, ToNodeId: 1, Gain: 0.35},
			},
			ProcedureId: 8, DecidedAtMs: fakeCreated, StartedAtMs: fakeCreated + 1000, EndedAtMs: fakeCreated + 95_000,
			Reviewer: "ann", Review: "before the release",
		},
		{
			DecisionId: 9, Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE,
			State: metasrvpb.DecisionState_DECISION_STATE_ADMITTED, Reason: "all datanodes will be full in 3 days", Note: "the platform has not responded yet",
			DecidedAtMs: fakeCreated - 60_000, NeededAtMs: fakeCreated + 3*86_400_000,
			NeededNodes: 3, NeededPools: []*metasrvpb.PoolNeed{{Count: 2, Zone: "c", Labels: map[string]string{"tier": "hot"}}, {Count: 1}},
		},
	}
}

func (m fakeScheduler) GetScheduler(_ context.Context, r *metasrvpb.GetSchedulerRequest) (*metasrvpb.GetSchedulerResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	resp := &metasrvpb.GetSchedulerResponse{
		Header: m.header(), Settings: fakeSettings(), Balance: &metasrvpb.LoadBalance{MeanUtilisation: 0.58, Spread: 0.21},
	}
	if m.cluster.state == "paused" {
		resp.Settings.Pause = &metasrvpb.SchedulerPause{SinceMs: fakeCreated, DurationMs: 7_200_000, Reason: "load test"}
	}
	for _, p := range resp.Settings.Policies {
		resp.Policies = append(resp.Policies, &metasrvpb.PolicyStatus{Policy: p.Policy, Mode: p.Mode, Reason: p.Reason, SetBack: p.SetBack})
	}
	balance := resp.Policies[0]
	balance.PlannedAtMs, balance.Wanted, balance.Done, balance.HeldBack = fakeCreated, 3, 120, []string{"2 changes wait until copies have ended"}
	resp.Policies[1].Proposed = 1
	return resp, nil
}

// ConfigureScheduler accepts every change, and keeps none.
func (m fakeScheduler) ConfigureScheduler(_ context.Context, r *metasrvpb.ConfigureSchedulerRequest) (*metasrvpb.ConfigureSchedulerResponse, error) {
	return &metasrvpb.ConfigureSchedulerResponse{Header: m.header(), Settings: fakeSettings()}, m.refuse(r.Header)
}

func (m fakeScheduler) ListDecisions(_ context.Context, r *metasrvpb.ListDecisionsRequest) (*metasrvpb.ListDecisionsResponse, error) {
	resp := &metasrvpb.ListDecisionsResponse{Header: m.header()}
	for _, d := range fakeDecisions() {
		if (r.State == 0 || r.State == d.State) && (r.Policy == 0 || r.Policy == d.Policy) && (r.RegionId == 0 || r.RegionId == d.RegionId) &&
			(r.NodeId == 0 || r.NodeId == d.FromNodeId || r.NodeId == d.ToNodeId) {
			resp.Decisions = append(resp.Decisions, d)
		}
	}
	return resp, nil
}

func (m fakeScheduler) decision(id uint64) (*metasrvpb.Decision, error) {
	for _, d := range fakeDecisions() {
		if d.DecisionId == id {
			return d, nil
		}
	}
	return nil, ctltest.StatusOf(codes.NotFound,
		metasrv.ErrDecisionNotFound.With("decision %d is unknown: it never existed, or ended so long ago that it was forgotten", id))
}

func (m fakeScheduler) GetDecision(_ context.Context, r *metasrvpb.GetDecisionRequest) (*metasrvpb.GetDecisionResponse, error) {
	d, err := m.decision(r.DecisionId)
	return &metasrvpb.GetDecisionResponse{Header: m.header(), Decision: d}, err
}

func (m fakeScheduler) ReviewDecision(_ context.Context, r *metasrvpb.ReviewDecisionRequest) (*metasrvpb.ReviewDecisionResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	d, err := m.decision(r.DecisionId)
	if err != nil {
		return nil, err
	}
	if hasOutcome := d.State == metasrvpb.DecisionState_DECISION_STATE_DONE; hasOutcome {
		return nil, ctltest.StatusOf(codes.FailedPrecondition,
			metasrv.ErrDecisionEnded.With("decision %d can't be reviewed any more, because it was executed", d.DecisionId))
	}
	d.State = metasrvpb.DecisionState_DECISION_STATE_REJECTED
	if r.Approve {
		d.State = metasrvpb.DecisionState_DECISION_STATE_ADMITTED
	}
	return &metasrvpb.ReviewDecisionResponse{Header: m.header(), Decision: d}, nil
}

func (m fakeScheduler) ReportDecision(_ context.Context, r *metasrvpb.ReportDecisionRequest) (*metasrvpb.ReportDecisionResponse, error) {
	d, err := m.decision(r.DecisionId)
	if err != nil {
		return nil, err
	}
	if _, err := capacity.ApplyProgressReport(d, r, time.UnixMilli(fakeCreated)); err != nil {
		return nil, ctltest.StatusOf(codes.InvalidArgument, metasrv.ErrInvalidArgument.With("%v", err))
	}
	return &metasrvpb.ReportDecisionResponse{Header: m.header(), Decision: d}, nil
}

func (m fakeScheduler) ExplainRegion(_ context.Context, r *metasrvpb.ExplainRegionRequest) (*metasrvpb.ExplainRegionResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	if r.RegionId == regionAt(1024, 1) {
		return &metasrvpb.ExplainRegionResponse{
			Header: m.header(), ProcedureId: 8, Replicas: []*metasrvpb.ReplicaExplanation{{ReplicaId: 3, NodeId: 1, Leader: true, Reason: "no move is known"}},
		}, nil
	}
	return &metasrvpb.ExplainRegionResponse{
		Header: m.header(),
		Replicas: []*metasrvpb.ReplicaExplanation{
			{ReplicaId: 21, NodeId: 3, Leader: true, Reason: "came here by decision 11 (node 2 was fuller)", SinceMs: fakeCreated},
			{ReplicaId: 2, NodeId: 1, Reason: "no move is known"},
		},
		StaysBecause: []string{"its replicas rest until 2026-01-02 07:05 UTC after the last move"},
		Decisions:    fakeDecisions()[1:2],
	}, nil
}
