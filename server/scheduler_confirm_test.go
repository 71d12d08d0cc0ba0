package server

import (
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (m *testMemberServer) configureScheduler(t *testing.T, req *metasrvpb.ConfigureSchedulerRequest) {
	t.Helper()
	if _, err := m.scheduler().ConfigureScheduler(timeout(t), req); err != nil {
		t.Fatal(err)
	}
}

func pauseRequest() *metasrvpb.ConfigureSchedulerRequest {
	return &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Pause{Pause: &metasrvpb.SchedulerPause{Reason: "load test"}}}
}

// ACCEPTED is refused if the advice has to wait, or doesn't hold any more.
func TestAcceptanceChecksTheAdvice(t *testing.T) {
	const capacity = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
	m := startLeader(t)
	m.decide(t, &metasrvpb.Decision{Policy: capacity, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE, State: admitted, Reviewer: "ann"})
	wantRefused := func(want *metasrv.Error) {
		t.Helper()
		_, err := m.scheduler().ReportDecision(timeout(t), &metasrvpb.ReportDecisionRequest{
			DecisionId: 1, Outcome: metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED, Reporter: "platform",
		})
		wantRefusal(t, err, refusal{Code: codes.FailedPrecondition, Reason: want.Reason})
	}
	m.configureScheduler(t, pauseRequest())
	wantRefused(metasrv.ErrDecisionNotAdmitted)
	m.configureScheduler(t, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{
		Policy: &metasrvpb.PolicySetting{Policy: capacity, Mode: metasrvpb.PolicyMode_POLICY_MODE_OFF},
	}})
	wantRefused(metasrv.ErrDecisionEnded)
}
