package locks

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// Backend is the subset of member.Member that this package uses.
type Backend interface {
	AwaitRevision(ctx context.Context, revision uint64) (state.View, error)
	Barrier(ctx context.Context) (state.View, error)
	CheckUpToDate(ctx context.Context) error
	Execute(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message) (*metasrvpb.ResponseHeader, error)
	Go(f func())
	Leadership() (raftfsm.Leadership, bool)
	Log() *slog.Logger
	Propose(ctx context.Context, p state.Proposal) (state.Result, error)
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
	Shutdown() *member.Shutdown
	Term() *member.Term
	View() state.View
}

// Authorizer reauthorizes the caller of a blocked RPC. See access.Authorizer.
type Authorizer interface {
	Reauthorize(ctx context.Context) error
}

// WaitQueues implements the logic shared by locks and elections. Both are FIFO queues of claims
// (acquire requests) on a name.
type WaitQueues struct {
	// ResumeTimeout is how long a waiter keeps its queue position after its RPC returns, so that a
	// retry can resume it.
	ResumeTimeout time.Duration

	member     Backend
	hub        *watch.Hub
	authorizer Authorizer
	// resumableWaits maps a holder id to the latest *queueWaiter of its resumable lock request.
	resumableWaits sync.Map
}

// NewWaitQueues returns the shared core of the Lock and Election services.
func NewWaitQueues(m Backend, hub *watch.Hub, authorizer Authorizer) *WaitQueues {
	return &WaitQueues{ResumeTimeout: defaultResumeTimeout, member: m, hub: hub, authorizer: authorizer}
}

// renewHolder renews a holder (a lock session, like an etcd lease). If the cluster rejects writes,
// for example because disks are full, the leader may record the renewal in memory.
func (s *WaitQueues) renewHolder(
	ctx context.Context, h *metasrvpb.RequestHeader, holder uint64,
) (*metasrvpb.ResponseHeader, *storagepb.HolderRecord, error) {
	var result storagepb.HolderResult
	header, refusal := s.member.Execute(ctx, h, storagepb.CommandKind_COMMAND_KIND_KEEP_HOLDER, &storagepb.KeepHolder{Holder: holder}, &result)
	t := s.member.Term()
	if refusal == nil || t == nil {
		return header, result.GetRecord(), refusal
	}
	view, record, err := t.Locks.Renew(ctx, s.member, holder, refusal)
	if err != nil {
		return nil, nil, err
	}
	return member.NewResponseHeader(view), record, nil
}
