package server

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func (m *testMemberServer) scheduler() metasrvpb.SchedulerClient {
	return metasrvpb.NewSchedulerClient(m.conn)
}

// decide records decisions as the loop of the metasrv leader does.
func (m *testMemberServer) decide(t *testing.T, list ...*metasrvpb.Decision) {
	t.Helper()
	if _, err := m.node.Propose(timeout(t), state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, Payload: &storagepb.RecordDecisions{Decisions: list},
	}); err != nil {
		t.Fatal(err)
	}
}

func moveOf(region uint64, s metasrvpb.DecisionState) *metasrvpb.Decision {
	return &metasrvpb.Decision{
		Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA,
		State: s, RegionId: region, FromNodeId: 2, ToNodeId: 1, Reason: "node 2 is fuller",
		DecidedAtMs: time.Now().UnixMilli(), // the loop ends old decisions
	}
}

const (
	proposed = metasrvpb.DecisionState_DECISION_STATE_PROPOSED
	admitted = metasrvpb.DecisionState_DECISION_STATE_ADMITTED
)

func TestReviewDecision(t *testing.T) {
	m := startLeader(t)
	m.decide(t, moveOf(5, proposed), moveOf(6, proposed))
	review := func(id uint64, approve bool) (*metasrvpb.ReviewDecisionResponse, error) {
		return m.scheduler().ReviewDecision(timeout(t), &metasrvpb.ReviewDecisionRequest{DecisionId: id, Approve: approve, Reviewer: "ann", Review: "fine"})
	}
	if resp, err := review(1, true); err != nil || resp.GetDecision().GetState() != admitted || resp.GetDecision().GetReviewer() != "ann" {
		t.Errorf("approved: %v, %v", resp, err)
	}
	if resp, err := review(2, false); err != nil || resp.GetDecision().GetEndedAtMs() == 0 {
		t.Errorf("rejected: %v, %v", resp, err)
	}
	_, err := review(2, true)
	wantRefusal(t, err, refusal{Code: codes.FailedPrecondition, Reason: metasrv.ErrDecisionEnded.Reason})
	got, err := m.scheduler().GetDecision(timeout(t), &metasrvpb.GetDecisionRequest{DecisionId: 1})
	if err != nil || got.GetDecision().GetState() != admitted {
		t.Errorf("decision 1 is %v, %v", got, err)
	}
	_, err = m.scheduler().GetDecision(timeout(t), &metasrvpb.GetDecisionRequest{DecisionId: 9})
	wantRefusal(t, err, refusal{Code: codes.NotFound, Reason: metasrv.ErrDecisionNotFound.Reason})
	list, err := m.scheduler().ListDecisions(timeout(t), &metasrvpb.ListDecisionsRequest{RegionId: 6})
	if err != nil || len(list.GetDecisions()) != 1 || list.GetDecisions()[0].GetDecisionId() != 2 {
		t.Errorf("decisions about region 6: %v, %v", list, err)
	}
}

// fakeLoop stands for the loop that makes decisions.
type fakeLoop struct{}

func (fakeLoop) Policies() []*metasrvpb.PolicyStatus {
	return []*metasrvpb.PolicyStatus{{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF, Wanted: 3, HeldBack: []string{"copies"}}}
}

func (fakeLoop) Balance() *metasrvpb.LoadBalance { return &metasrvpb.LoadBalance{Spread: 0.5} }

func (fakeLoop) FlappingNodes() []metasrv.NodeID { return []metasrv.NodeID{3, 5} }

func (fakeLoop) OverloadNotices() []health.Problem {
	return []health.Problem{health.NodeOverloaded(health.Overload{Node: 4}, 0)}
}

func (fakeLoop) RetryAtMs(metasrvpb.SchedulerPolicy) int64 { return 1000 }

func (fakeLoop) WhyNotMoved(id metasrv.RegionID) []string {
	return []string{"no change of " + id.String() + " is worth its price"}
}

func TestOverloadedAndFlappingDatanodesAreNotices(t *testing.T) {
	m := startLeader(t)
	m.member.Term().Scheduler = fakeLoop{}
	n := health.Texts(m.monitor.Notices(time.Now()))
	if len(n) != 2 || !contains(n[0], "node 4 stays overloaded") || !contains(n[1], "node 3 has come back", "1 more node", "metactl node drain 3") {
		t.Errorf("the notices are %q", n)
	}
}

// GetScheduler has the settings of the state, with defaults, and what the loop of the metasrv
// leader says.
func TestGetScheduler(t *testing.T) {
	m := startLeader(t)
	m.member.Term().Scheduler = fakeLoop{}
	configure := func(req *metasrvpb.ConfigureSchedulerRequest) *metasrvpb.SchedulerSettings {
		t.Helper()
		resp, err := m.scheduler().ConfigureScheduler(timeout(t), req)
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetSettings()
	}
	configure(&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{Policy: &metasrvpb.PolicySetting{
		Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF, Mode: metasrvpb.PolicyMode_POLICY_MODE_OFF, Reason: "a test",
	}}})
	configure(&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Windows{
		Windows: &metasrvpb.TimeWindows{Windows: []*metasrvpb.TimeWindow{{BeginMinute: 5}}},
	}})
	configure(&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{Rule: &metasrvpb.PlacementRule{Name: "a", Spread: "zone"}}})
	configure(&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_RemoveRule{RemoveRule: "a"}})
	last := configure(&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: &metasrvpb.SchedulerLimits{Copies: proto.Uint32(4)}}})
	_, err := m.scheduler().ConfigureScheduler(timeout(t), &metasrvpb.ConfigureSchedulerRequest{})
	wantRefusal(t, err, invalid("change"))

	m.decide(t, moveOf(5, proposed), moveOf(6, admitted))
	resp, err := m.scheduler().GetScheduler(timeout(t), &metasrvpb.GetSchedulerRequest{})
	if err != nil || !proto.Equal(resp.GetSettings(), last) || len(last.GetWindows()) != 1 || len(last.GetRules()) != 0 || last.GetCopies() != 4 || last.GetCopiesPerNode() != 2 {
		t.Fatalf("got %v, %v; the last change returned %v", resp, err, last)
	}
	if len(resp.GetPolicies()) != 5 || resp.GetBalance().GetSpread() != 0.5 {
		t.Fatalf("got %v", resp)
	}
	balance, relief := resp.GetPolicies()[0], resp.GetPolicies()[1]
	if balance.GetMode() != metasrvpb.PolicyMode_POLICY_MODE_AUTO || balance.GetProposed() != 1 || balance.GetAdmitted() != 1 {
		t.Errorf("policy balance: %v", balance)
	}
	if relief.GetMode() != metasrvpb.PolicyMode_POLICY_MODE_OFF || relief.GetReason() != "a test" || relief.GetWanted() != 3 || len(relief.GetHeldBack()) != 1 {
		t.Errorf("policy relief: %v", relief)
	}
}

func TestExplainRegion(t *testing.T) {
	m := startLeader(t)
	a, b := m.addDatanode(t, 1), m.addDatanode(t, 2)
	region := m.createTable(t, "cpu", a, b).GetTableRoutes()[0].GetRegionRoutes()[0].GetRegion().GetId()
	explain := func() *metasrvpb.ExplainRegionResponse {
		t.Helper()
		resp, err := m.scheduler().ExplainRegion(timeout(t), &metasrvpb.ExplainRegionRequest{RegionId: region})
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	if resp := explain(); len(resp.GetReplicas()) != 2 || !resp.GetReplicas()[0].GetLeader() || len(resp.GetStaysBecause()) != 1 {
		t.Errorf("a new region: %v", resp)
	}
	m.member.Term().Scheduler = fakeLoop{}
	m.decide(t, moveOf(region, proposed))
	resp := explain()
	if stays := strings.Join(resp.GetStaysBecause(), "\n"); !contains(stays, "metactl decision approve 1", "worth its price") || len(resp.GetDecisions()) != 1 {
		t.Errorf("a region with a proposed decision: %v", resp)
	}
	_, err := m.scheduler().ExplainRegion(timeout(t), &metasrvpb.ExplainRegionRequest{RegionId: region + 99})
	wantRefusal(t, err, refusal{Code: codes.NotFound, Reason: metasrv.ErrRegionNotFound.Reason})
}

// Until all members know decisions, the responses name the members that don't.
func TestDecisionsOfAnOlderCluster(t *testing.T) {
	var node *testNode
	m, err := start(testConfig(t), func(s *Server) (Node, error) {
		node = newTestNode(s)
		node.Node = memory.NewAt(2, Appliers()...)
		return node, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}()
	node.lead(t)
	if err := m.WaitReady(timeout(t)); err != nil {
		t.Fatal(err)
	}
	s := m.services.scheduler
	_, get := s.GetScheduler(timeout(t), &metasrvpb.GetSchedulerRequest{})
	_, list := s.ListDecisions(timeout(t), &metasrvpb.ListDecisionsRequest{})
	_, one := s.GetDecision(timeout(t), &metasrvpb.GetDecisionRequest{DecisionId: 1})
	for rpc, err := range map[string]error{"GetScheduler": get, "ListDecisions": list, "GetDecision": one} {
		if !errors.Is(err, metasrv.ErrClusterVersion) || !contains(err.Error(), "Upgrade", "member m2") {
			t.Errorf("%s: %v", rpc, err)
		}
	}
	if _, err := s.ReviewDecision(timeout(t), &metasrvpb.ReviewDecisionRequest{DecisionId: 1, Reviewer: "ann"}); !errors.Is(err, metasrv.ErrClusterVersion) {
		t.Errorf("ReviewDecision: %v", err)
	}
}

// The platform reports on advice about datanodes, and may repeat a report.
func TestReportDecision(t *testing.T) {
	m := startLeader(t)
	advice := &metasrvpb.Decision{
		Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE, State: admitted, Reason: "full",
		Reviewer: "ann",
	}
	m.decide(t, advice, moveOf(5, admitted))
	report := func(id uint64, outcome metasrvpb.DecisionOutcome) (*metasrvpb.ReportDecisionResponse, error) {
		return m.scheduler().ReportDecision(timeout(t), &metasrvpb.ReportDecisionRequest{DecisionId: id, Outcome: outcome, Reporter: "platform"})
	}
	for _, step := range []struct {
		outcome metasrvpb.DecisionOutcome
		want    metasrvpb.DecisionState
	}{
		{metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED, metasrvpb.DecisionState_DECISION_STATE_RUNNING},
		{metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED, metasrvpb.DecisionState_DECISION_STATE_RUNNING},
		{metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE, metasrvpb.DecisionState_DECISION_STATE_DONE},
		{metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE, metasrvpb.DecisionState_DECISION_STATE_DONE},
	} {
		if resp, err := report(1, step.outcome); err != nil || resp.GetDecision().GetState() != step.want {
			t.Errorf("%s: %v, %v, want %s", step.outcome, resp, err, step.want)
		}
	}
	_, err := report(1, metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED)
	wantRefusal(t, err, refusal{Code: codes.FailedPrecondition, Reason: metasrv.ErrDecisionEnded.Reason})
	_, err = report(2, metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE)
	wantRefusal(t, err, refusal{Code: codes.InvalidArgument, Reason: metasrv.ErrInvalidArgument.Reason, Field: "decision_id"})
	_, err = report(9, metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE)
	wantRefusal(t, err, refusal{Code: codes.NotFound, Reason: metasrv.ErrDecisionNotFound.Reason})
}
