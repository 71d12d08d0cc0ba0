package cluster

import (
	"context"
	"log/slog"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/stops"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/monitor"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// Backend is the subset of member.Member that this package uses.
type Backend interface {
	AcquireScanSlot(ctx context.Context, limit int) (release func(), err error)
	Barrier(ctx context.Context) (state.View, error)
	ControlTerm() *control.Term
	Execute(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message) (*metasrvpb.ResponseHeader, error)
	Log() *slog.Logger
	ProbedMemberInfos(ctx context.Context, ids []string) []*metasrvpb.Member
	NotLeaderError() error
	PauseReason(view state.View) string
	ReadAsLeader(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
	ReplicaCounter() *observed.Counter
	ResultOfEarlierAttempt(ctx context.Context, h *metasrvpb.RequestHeader, refusal error, result proto.Message) (*metasrvpb.ResponseHeader, error)
	BeginLeaderScan(ctx context.Context, h *metasrvpb.RequestHeader) (view member.ReadView, release func(), err error)
	Status() raftfsm.Status
	Submit(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command proto.Message) (state.Result, error)
	Term() *member.Term
	HeartbeatTracker() *heartbeat.Tracker
	View() state.View
	ResolveIDs(list []string) []string
	HoldMembers(ctx context.Context, index uint64) (release func(), err error)
}

// Monitor reports the status and the stats of the cluster. See monitor.Monitor.
type Monitor interface {
	PlanStop(context.Context, *member.Term, stops.Targets) (monitor.StopPlan, error)
	MemberReservations() []*metasrvpb.StopReservation
	NodeReservations(view state.View) monitor.NodeReservations
	Status(ctx context.Context) *metasrvpb.StatusResponse
	Health(ctx context.Context) (*metasrvpb.GetHealthResponse, error)
	ClusterStats(ctx context.Context, req *metasrvpb.StatsRequest) (*metasrvpb.StatsResponse, error)
	SnapshotCluster(view member.ReadView, nextPage bool) (*observed.Cluster, error)
	BackupStatus(*metasrvpb.ResponseHeader) *metasrvpb.GetBackupStatusResponse
	GroupInfo(view state.View, g *storagepb.GroupRecord) (*metasrvpb.GroupInfo, error)
}

// Service implements the Cluster service.
type Service struct {
	metasrvpb.UnimplementedClusterServer
	member   Backend
	budget   *respond.MemoryBudget
	hub      *watch.Hub
	monitor  Monitor
	loads    *history.Store
	flags    control.Flags
	rankings rankingCache
}

// New returns the Cluster service.
func New(m Backend, budget *respond.MemoryBudget, hub *watch.Hub, monitor Monitor, loads *history.Store, flags control.Flags) *Service {
	return &Service{member: m, budget: budget, hub: hub, monitor: monitor, loads: loads, flags: flags, rankings: newRankingCache()}
}

func (s *Service) Status(ctx context.Context, _ *metasrvpb.StatusRequest) (*metasrvpb.StatusResponse, error) {
	return s.monitor.Status(ctx), nil
}

func (s *Service) GetHealth(ctx context.Context, _ *metasrvpb.GetHealthRequest) (*metasrvpb.GetHealthResponse, error) {
	return s.monitor.Health(ctx)
}

func (s *Service) GetBackupStatus(ctx context.Context, req *metasrvpb.GetBackupStatusRequest) (*metasrvpb.GetBackupStatusResponse, error) {
	view, err := s.member.ReadAsLeader(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	if s.member.Term() == nil {
		return nil, s.member.NotLeaderError()
	}
	return s.monitor.BackupStatus(view.Header()), nil
}

func (s *Service) ListMembers(ctx context.Context, req *metasrvpb.ListMembersRequest) (*metasrvpb.ListMembersResponse, error) {
	// Read the state first, so that the raft configuration returned below is at least as recent as
	// that state.
	r, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.ListMembersResponse{Header: r.Header()}
	resp.Members = s.member.ProbedMemberInfos(ctx, req.GetProbeMemberIds())
	resp.ConfigurationIndex = s.member.Status().ConfigurationIndex
	resp.StopReservations = s.monitor.MemberReservations()
	return resp, nil
}

func (s *Service) OpenSession(ctx context.Context, req *metasrvpb.OpenSessionRequest) (*metasrvpb.OpenSessionResponse, error) {
	var result storagepb.OpenSessionResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION, &storagepb.OpenSession{}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.OpenSessionResponse{Header: h, Session: result.GetSession()}, nil
}

func (s *Service) CloseSession(ctx context.Context, req *metasrvpb.CloseSessionRequest) (*metasrvpb.CloseSessionResponse, error) {
	if req.GetSession() == 0 {
		return nil, metasrv.InvalidArgument("session", "is 0")
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CLOSE_SESSION,
		&storagepb.CloseSession{Session: req.GetSession()}, &emptypb.Empty{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CloseSessionResponse{Header: h}, nil
}
