package admin

import (
	"context"
	"log/slog"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// Backend is the subset of member.Member that this package uses.
type Backend interface {
	AcquireScanSlot(ctx context.Context, limit int) (release func(), err error)
	AddMember(ctx context.Context, server raftfsm.Server, change raftfsm.MemberChangeOptions) (uint64, error)
	AnnounceMembers()
	Barrier(ctx context.Context) (state.View, error)
	BeginScan(ctx context.Context, view *member.ReadView) (release func(), err error)
	Execute(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message) (*metasrvpb.ResponseHeader, error)
	Hashes() raftfsm.Hashes
	ID() string
	Leadership() (raftfsm.Leadership, bool)
	Log() *slog.Logger
	NotLeaderError() error
	PromoteMember(ctx context.Context, id string, change raftfsm.MemberChangeOptions) (uint64, error)
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
	RemoveMember(ctx context.Context, id string, allowed raftfsm.RemoveMemberOptions, change raftfsm.MemberChangeOptions) (uint64, error)
	RequestTransfer(ctx context.Context, id string) (string, error)
	BeginLeaderScan(ctx context.Context, h *metasrvpb.RequestHeader) (view member.ReadView, release func(), err error)
	Snapshot() snapshot.Snapshot
	Status() raftfsm.Status
	Term() *member.Term
	UpdateMember(ctx context.Context, server raftfsm.Server, change raftfsm.MemberChangeOptions) (uint64, error)
	View() state.View
	ResolveID(s string) string
}

// MaintenanceService implements the Maintenance gRPC service, which covers membership changes,
// snapshots and diagnostics.
type MaintenanceService struct {
	metasrvpb.UnimplementedMaintenanceServer
	member Backend
	budget *respond.MemoryBudget
	debug  *DebugSources
	setup  func() *metasrvpb.GetMemberSetupResponse
}

// NewMaintenance returns the Maintenance service. setup returns the member's current settings.
func NewMaintenance(m Backend, budget *respond.MemoryBudget, debug *DebugSources, setup func() *metasrvpb.GetMemberSetupResponse) *MaintenanceService {
	return &MaintenanceService{member: m, budget: budget, debug: debug, setup: setup}
}

// Snapshot streams a snapshot of the whole state, with the read consistency given in the request
// header.
func (s *MaintenanceService) Snapshot(req *metasrvpb.SnapshotRequest, stream grpc.ServerStreamingServer[metasrvpb.SnapshotResponse]) error {
	if _, err := s.member.ReadState(stream.Context(), req.GetHeader()); err != nil {
		return err
	}
	release, err := s.member.AcquireScanSlot(stream.Context(), admit.MaxConcurrentDownloads)
	if err != nil {
		return err
	}
	defer release()
	snap := s.member.Snapshot()
	first := &metasrvpb.SnapshotResponse{
		Header:     &metasrvpb.ResponseHeader{Revision: snap.Meta.GetRevision()},
		TotalBytes: uint64(snap.Size()),
	}
	if err := stream.Send(first); err != nil {
		return err
	}
	return snap.Write(chunkWriter{stream})
}

// maxChunkBytes is the maximum number of snapshot or file bytes in one stream message.
const maxChunkBytes = 1 << 20

// chunkWriter is an io.Writer that sends its data as chunks on a snapshot stream.
type chunkWriter struct {
	stream grpc.ServerStreamingServer[metasrvpb.SnapshotResponse]
}

func (w chunkWriter) Write(p []byte) (int, error) {
	for sent := 0; sent < len(p); {
		chunk := p[sent:min(len(p), sent+maxChunkBytes)]
		// No copy is needed, because gRPC encodes the message before Send returns.
		if err := w.stream.Send(&metasrvpb.SnapshotResponse{Chunk: chunk}); err != nil {
			return sent, err
		}
		sent += len(chunk)
	}
	return len(p), nil
}
