// Package decisions implements the Scheduler gRPC service, which exposes the balancer's settings
// and decisions.
package decisions

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/capacity"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/explain"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// Backend is the subset of member.Member that this package uses.
type Backend interface {
	Execute(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message) (*metasrvpb.ResponseHeader, error)
	ID() string
	Log() *slog.Logger
	Members() []raftfsm.Member
	PauseReason(view state.View) string
	ReadAsLeader(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
	BeginLeaderScan(ctx context.Context, h *metasrvpb.RequestHeader) (view member.ReadView, release func(), err error)
	Term() *member.Term
}

// Service implements the Scheduler service.
type Service struct {
	metasrvpb.UnimplementedSchedulerServer
	member Backend
	budget *respond.MemoryBudget
}

// New returns the Scheduler service.
func New(m Backend, budget *respond.MemoryBudget) *Service {
	return &Service{member: m, budget: budget}
}

// schedulerLoop returns the load balancing loop, or nil if this member is not the leader.
func (s *Service) schedulerLoop() member.SchedulerLoop {
	if t := s.member.Term(); t != nil {
		return t.Scheduler
	}
	return nil
}

func (s *Service) GetScheduler(ctx context.Context, req *metasrvpb.GetSchedulerRequest) (*metasrvpb.GetSchedulerResponse, error) {
	view, err := s.member.ReadAsLeader(ctx, req.GetHeader())
	if err == nil {
		err = s.checkDecisionsSupported(view)
	}
	if err != nil {
		return nil, err
	}
	settings, err := decision.SettingsOf(view)
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.GetSchedulerResponse{Header: view.Header(), Settings: settings.SchedulerSettings}
	known := map[metasrvpb.SchedulerPolicy]*metasrvpb.PolicyStatus{}
	if loop := s.schedulerLoop(); loop != nil {
		resp.Balance = loop.Balance()
		for _, p := range loop.Policies() {
			known[p.Policy] = p
		}
	}
	if t := s.member.Term(); t != nil {
		known[metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY] = t.Capacity.Status()
	}
	counts := decision.Count(view)
	for _, set := range settings.Policies {
		p := known[set.Policy]
		if p == nil {
			p = &metasrvpb.PolicyStatus{Policy: set.Policy}
		}
		p.Mode, p.Reason, p.SetBack = set.Mode, set.Reason, set.SetBack
		if loop := s.schedulerLoop(); loop != nil && set.SetBack {
			p.RetryAtMs = cmp.Or(set.Retry.GetNextAtMs(), loop.RetryAtMs(set.Policy))
		}
		n := counts[set.Policy]
		p.Proposed, p.Admitted = n[metasrvpb.DecisionState_DECISION_STATE_PROPOSED], n[metasrvpb.DecisionState_DECISION_STATE_ADMITTED]
		p.Running, p.Done = n[metasrvpb.DecisionState_DECISION_STATE_RUNNING], n[metasrvpb.DecisionState_DECISION_STATE_DONE]
		p.Failed = n[metasrvpb.DecisionState_DECISION_STATE_FAILED]
		resp.Policies = append(resp.Policies, p)
	}
	return resp, nil
}

func (s *Service) ConfigureScheduler(ctx context.Context, req *metasrvpb.ConfigureSchedulerRequest) (*metasrvpb.ConfigureSchedulerResponse, error) {
	command := &storagepb.ConfigureScheduler{}
	switch change := req.GetChange().(type) {
	case *metasrvpb.ConfigureSchedulerRequest_Policy:
		command.Change = &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{ // omit SetBack, which clients may not set
			Policy: change.Policy.GetPolicy(), Mode: change.Policy.GetMode(), Reason: change.Policy.GetReason(),
		}}
	case *metasrvpb.ConfigureSchedulerRequest_Limits:
		command.Change = &storagepb.ConfigureScheduler_Limits{Limits: change.Limits}
	case *metasrvpb.ConfigureSchedulerRequest_Windows:
		command.Change = &storagepb.ConfigureScheduler_Windows{Windows: change.Windows}
	case *metasrvpb.ConfigureSchedulerRequest_Rule:
		command.Change = &storagepb.ConfigureScheduler_Rule{Rule: change.Rule}
	case *metasrvpb.ConfigureSchedulerRequest_RemoveRule:
		command.Change = &storagepb.ConfigureScheduler_RemoveRule{RemoveRule: change.RemoveRule}
	case *metasrvpb.ConfigureSchedulerRequest_Pause:
		command.Change = &storagepb.ConfigureScheduler_Pause{Pause: &metasrvpb.SchedulerPause{
			SinceMs: time.Now().UnixMilli(), DurationMs: change.Pause.GetDurationMs(), Reason: change.Pause.GetReason(),
		}}
	case *metasrvpb.ConfigureSchedulerRequest_Resume:
		command.Change = &storagepb.ConfigureScheduler_Resume{Resume: change.Resume}
	case *metasrvpb.ConfigureSchedulerRequest_ExcludeTable:
		command.Change = &storagepb.ConfigureScheduler_ExcludeTable{ExcludeTable: change.ExcludeTable}
	case *metasrvpb.ConfigureSchedulerRequest_IncludeTable:
		command.Change = &storagepb.ConfigureScheduler_IncludeTable{IncludeTable: change.IncludeTable}
	}
	result := &storagepb.SchedulerRecord{}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, command, result)
	if err != nil {
		return nil, err
	}
	settings := decision.WithDefaults(result).SchedulerSettings
	s.member.Log().Info("a setting of the scheduler was changed", "settings", settings.String())
	return &metasrvpb.ConfigureSchedulerResponse{Header: h, Settings: settings}, nil
}

func (s *Service) ListDecisions(ctx context.Context, req *metasrvpb.ListDecisionsRequest) (*metasrvpb.ListDecisionsResponse, error) {
	before, err := respond.ParseIDPageToken(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err == nil {
		err = s.checkDecisionsSupported(view)
	}
	if err != nil {
		return nil, err
	}
	page := s.budget.NewPage(ctx, req.GetLimit())
	resp := &metasrvpb.ListDecisionsResponse{Header: view.Header()}
	filter := decision.Filter{
		Policy: req.GetPolicy(), State: req.GetState(), Region: metasrv.RegionID(req.GetRegionId()), Node: metasrv.NodeID(req.GetNodeId()),
	}
	resp.NextPageToken, err = respond.Paginate(page, resp, decision.Latest(view, filter, before),
		func(d *metasrvpb.Decision) error { return page.Add(d) },
		func(d *metasrvpb.Decision) string { return respond.IDPageToken(d.DecisionId) })
	return resp, err
}

func (s *Service) GetDecision(ctx context.Context, req *metasrvpb.GetDecisionRequest) (*metasrvpb.GetDecisionResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err == nil {
		err = s.checkDecisionsSupported(view)
	}
	if err != nil {
		return nil, err
	}
	d, err := decision.Get(view, req.GetDecisionId())
	return &metasrvpb.GetDecisionResponse{Header: view.Header(), Decision: d}, err
}

func (s *Service) ReviewDecision(ctx context.Context, req *metasrvpb.ReviewDecisionRequest) (*metasrvpb.ReviewDecisionResponse, error) {
	result := &storagepb.RecordDecisionsResult{}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, &storagepb.ReviewDecision{
		DecisionId: req.GetDecisionId(), Approve: req.GetApprove(), Reviewer: req.GetReviewer(), Review: req.GetReview(), WallTimeMs: time.Now().UnixMilli(),
	}, result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ReviewDecisionResponse{Header: h, Decision: result.GetDecisions()[0]}, nil
}

// ReportDecision records the progress that the external platform reports for a scaling decision. It
// is idempotent, so it needs no request id.
func (s *Service) ReportDecision(ctx context.Context, req *metasrvpb.ReportDecisionRequest) (*metasrvpb.ReportDecisionResponse, error) {
	for {
		view, err := s.member.ReadState(ctx, nil)
		if err == nil {
			err = s.checkDecisionsSupported(view)
		}
		if err != nil {
			return nil, err
		}
		d, err := decision.Get(view, req.GetDecisionId())
		if err != nil {
			return nil, err
		}
		stored := proto.CloneOf(d)
		changed, err := capacity.ApplyProgressReport(d, req, time.Now())
		if err != nil || !changed {
			return &metasrvpb.ReportDecisionResponse{Header: view.Header(), Decision: d}, err
		}
		if req.GetOutcome() == metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED {
			withdrawn, err := s.revalidateDecision(ctx, stored)
			if err != nil {
				return nil, err
			}
			if withdrawn {
				continue
			}
		}
		result := &storagepb.RecordDecisionsResult{}
		h, err := s.member.Execute(ctx, nil, storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{d}}, result)
		if err != nil {
			return nil, err
		}
		if stored = result.GetDecisions()[0]; stored.GetDecisionId() != 0 {
			s.member.Log().Info("the platform has reported on a decision", "decision", stored.DecisionId, "state", stored.State.String(), "reporter", req.GetReporter())
			return &metasrvpb.ReportDecisionResponse{Header: h, Decision: stored}, nil
		} // the decision changed concurrently, so retry
	}
}

// revalidateDecision rechecks that the scaling decision d is still valid before the platform
// executes it. See capacity.Loop.Confirm.
func (s *Service) revalidateDecision(ctx context.Context, d *metasrvpb.Decision) (withdrawn bool, err error) {
	t := s.member.Term()
	if t == nil {
		return false, metasrv.ErrNotLeader.With("member %s is not the metasrv leader, and can't check decision %d", s.member.ID(), d.DecisionId)
	}
	return t.Capacity.Confirm(ctx, d)
}

// ExplainRegion explains the placement of a region's replicas. It works even if the cluster version
// is too low for scheduler decisions.
func (s *Service) ExplainRegion(ctx context.Context, req *metasrvpb.ExplainRegionRequest) (*metasrvpb.ExplainRegionResponse, error) {
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	id := metasrv.RegionID(req.GetRegionId())
	region, err := explain.Of(view, id, time.Now())
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.ExplainRegionResponse{
		Header: view.Header(), Replicas: region.Replicas, Decisions: region.Decisions, ProcedureId: region.Running,
	}
	if region.Running != 0 {
		return resp, nil
	}
	if paused := s.member.PauseReason(view); paused != "" {
		resp.StaysBecause = append(resp.StaysBecause, paused)
	}
	if err := s.checkDecisionsSupported(view); err != nil {
		resp.StaysBecause = append(resp.StaysBecause, err.Error())
		return resp, nil
	}
	resp.StaysBecause = append(resp.StaysBecause, region.Stays...)
	if loop := s.schedulerLoop(); loop != nil {
		resp.StaysBecause = append(resp.StaysBecause, loop.WhyNotMoved(id)...)
	}
	if len(resp.StaysBecause) == 0 {
		resp.StaysBecause = []string{"no decision about it is open"}
	}
	return resp, nil
}

// checkDecisionsSupported returns an error if the cluster version is too low for scheduler
// decisions. The error lists the members to upgrade.
func (s *Service) checkDecisionsSupported(view state.View) error {
	if view.ClusterVersion() >= decision.Since {
		return nil
	}
	var old []string
	for _, m := range s.member.Members() {
		if machine.CommandVersion(m.Record) < decision.Since {
			old = append(old, fmt.Sprintf("member %s (version %q)", m.Record.GetId(), m.Record.GetVersion()))
		}
	}
	if len(old) == 0 {
		return metasrv.ErrNotReady.With("decisions need cluster version %d. The cluster has version %d, and will rise to the needed version",
			decision.Since, view.ClusterVersion())
	}
	return metasrv.ErrClusterVersion.With("decisions need cluster version %d, but the cluster has version %d. Upgrade %s",
		decision.Since, view.ClusterVersion(), strings.Join(old, ", "))
}
