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

// Backend is what this package needs of the member. See member.Member.
type Backend interface {
	AwaitRevision(ctx context.Context, revision uint64) (state.View, error)
	Barrier(ctx context.Context) (state.View, error)
	CheckCurrent(ctx context.Context) error
	Execute(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message) (*metasrvpb.ResponseHeader, error)
	Go(f func())
	Leadership() (raftfsm.Leadership, bool)
	Log() *slog.Logger
	Propose(ctx context.Context, p state.Proposal) (state.Result, error)
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.Reading, error)
	Shutdown() *member.Shutdown
	Term() *member.Term
	View() state.View
}

// Authorizer checks the caller of a waiting call again. See access.Authorizer.
type Authorizer interface {
	Reauthorize(ctx context.Context) error
}

// Claims has what locks and elections share. Both are queues of claims on a name.
type Claims struct {
	// ResumeTimeout is how long a claim stays in its queue after its request has ended.
	ResumeTimeout time.Duration

	member     Backend
	hub        *watch.Hub
	authorizer Authorizer
	// resumed has the last *claimWait of each resumable claim, by its holder.
	resumed sync.Map
}

// NewClaims returns the part that the Lock and Election services share.
func NewClaims(m Backend, hub *watch.Hub, authorizer Authorizer) *Claims {
	return &Claims{ResumeTimeout: defaultResumeTimeout, member: m, hub: hub, authorizer: authorizer}
}

// renewHolder renews a holder of locks and candidacies. If the log refuses the renewal, the loop of
// package scheduler/locks decides whether it counts.
func (s *Claims) renewHolder(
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
	return member.HeaderAt(view), record, nil
}
