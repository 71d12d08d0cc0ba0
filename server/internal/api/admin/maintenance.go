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

// Backend is what this package needs of the member. See member.Member.
type Backend interface {
	AcquireScanSlot(ctx context.Context, limit int) (release func(), err error)
	AddMember(ctx context.Context, server raftfsm.Server, change raftfsm.Change) (uint64, error)
	AnnounceMembers()
	Barrier(ctx context.Context) (state.View, error)
	BeginScan(ctx context.Context, view *member.Reading) (release func(), err error)
	Execute(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message) (*metasrvpb.ResponseHeader, error)
	Hashes() raftfsm.Hashes
	ID() string
	Leadership() (raftfsm.Leadership, bool)
	Log() *slog.Logger
	NotLeaderError() error
	PromoteMember(ctx context.Context, id string, change raftfsm.Change) (uint64, error)
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.Reading, error)
	RemoveMember(ctx context.Context, id string, allowed raftfsm.Removal, change raftfsm.Change) (uint64, error)
	RequestTransfer(ctx context.Context, id string) (string, error)
	ScanAsLeader(ctx context.Context, h *metasrvpb.RequestHeader) (view member.Reading, release func(), err error)
	Snapshot() snapshot.Snapshot
	Status() raftfsm.Status
	Term() *member.Term
	UpdateMember(ctx context.Context, server raftfsm.Server, change raftfsm.Change) (uint64, error)
	View() state.View
}

// MaintenanceService implements the Maintenance service.
type MaintenanceService struct {
	metasrvpb.UnimplementedMaintenanceServer
	member Backend
	budget *respond.Budget
	debug  *DebugSources
}

// NewMaintenance returns the Maintenance service.
func NewMaintenance(m Backend, budget *respond.Budget, debug *DebugSources) *MaintenanceService {
	return &MaintenanceService{member: m, budget: budget, debug: debug}
}

// Snapshot streams the whole state. The state is at least as new as the request demands.
func (s *MaintenanceService) Snapshot(req *metasrvpb.SnapshotRequest, stream grpc.ServerStreamingServer[metasrvpb.SnapshotResponse]) error {
	if _, err := s.member.ReadState(stream.Context(), req.GetHeader()); err != nil {
		return err
	}
	release, err := s.member.AcquireScanSlot(stream.Context(), admit.MaxDownloads)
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

// maxChunk is the largest part of a snapshot in one message, in bytes.
const maxChunk = 1 << 20

// chunkWriter sends the written bytes in messages.
type chunkWriter struct {
	stream grpc.ServerStreamingServer[metasrvpb.SnapshotResponse]
}

func (w chunkWriter) Write(p []byte) (int, error) {
	for sent := 0; sent < len(p); {
		chunk := p[sent:min(len(p), sent+maxChunk)]
		// The caller may reuse p after Send, because gRPC has encoded the message by then.
		if err := w.stream.Send(&metasrvpb.SnapshotResponse{Chunk: chunk}); err != nil {
			return sent, err
		}
		sent += len(chunk)
	}
	return len(p), nil
}
