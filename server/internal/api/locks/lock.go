package locks

import (
	"cmp"
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
)

const (
	lockKind     = storagepb.ClaimKind_CLAIM_KIND_LOCK
	electionKind = storagepb.ClaimKind_CLAIM_KIND_ELECTION

	// leaveQueueTimeout is the timeout for dequeuing an abandoned lock request. If dequeuing fails,
	// the request expires with its TTL.
	leaveQueueTimeout = time.Second
	// defaultListLimit is the default page size of ListLocks.
	defaultListLimit = 1000
)

// LockService implements the Lock gRPC service on top of package lock.
type LockService struct {
	metasrvpb.UnimplementedLockServer
	*WaitQueues
	budget *respond.MemoryBudget
}

// NewLockService returns the Lock service.
func NewLockService(claims *WaitQueues, budget *respond.MemoryBudget) *LockService {
	return &LockService{WaitQueues: claims, budget: budget}
}

func (s *LockService) Lock(ctx context.Context, req *metasrvpb.LockRequest) (*metasrvpb.LockResponse, error) {
	command, err := newClaimCommand(req)
	if err != nil {
		return nil, err
	}
	if req.GetHolder() == 0 {
		command.Owner = s.callerAsOwner(ctx)
	} else if err := s.checkHolderPermission(ctx, req.GetHolder(), holderActionClaim); err != nil {
		return nil, err
	}
	var result storagepb.ClaimResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CLAIM, command, &result)
	if err != nil {
		return nil, err
	}
	claim := result.GetClaim()
	holder := claim.GetHolder()
	if result.GetAhead() > 0 {
		wait := &queueWaiter{WaitQueues: s.WaitQueues, kind: lockKind, name: req.GetName(), holder: holder, shutdownCtx: s.member.Shutdown().Closing}
		if command.GetHolder() == 0 {
			if wait.resumable = req.GetHeader().GetRequestId() != nil; wait.resumable {
				s.resumableWaits.Store(holder, wait)
			} else {
				wait.shutdownCtx = s.member.Shutdown().Resigning
				if s.member.Shutdown().TryBeginCall() {
					defer s.member.Shutdown().EndCall()
				}
			}
			wait.renewPeriod = time.Duration(command.GetTtlMs()) * time.Millisecond / 3
			defer wait.cleanup(ctx)
		}
		if claim, err = wait.awaitAcquired(ctx); err != nil {
			return nil, err
		}
		h = member.NewResponseHeader(s.member.View())
	}
	return &metasrvpb.LockResponse{Header: h, Key: lock.UnlockKey(holder, req.GetName()), FencingToken: claim.GetFencingToken()}, nil
}

// newClaimCommand validates req and converts it to a Claim command.
func newClaimCommand(req *metasrvpb.LockRequest) (*storagepb.Claim, error) {
	if err := lock.ValidateName(req.GetName()); err != nil {
		return nil, err
	}
	command := &storagepb.Claim{Kind: lockKind, Name: req.GetName(), Holder: req.GetHolder(), NoWait: req.GetNoWait()}
	switch {
	case req.GetHolder() != 0 && req.GetExpireSecs() != 0:
		return nil, metasrv.InvalidArgument("expire_secs", "is given together with a holder, which has its own time to live")
	case req.GetHolder() != 0:
		return command, nil
	case req.GetExpireSecs() <= 0 || req.GetExpireSecs() > int64(lock.MaxTTL/time.Second):
		return nil, metasrv.InvalidArgument("expire_secs", "%d is not between 1 and %d", req.GetExpireSecs(), int64(lock.MaxTTL/time.Second))
	}
	command.TtlMs, command.HolderName = uint64(req.GetExpireSecs())*1000, req.GetHolderName()
	return command, nil
}

func (s *LockService) Unlock(ctx context.Context, req *metasrvpb.UnlockRequest) (*metasrvpb.UnlockResponse, error) {
	holder, name, err := lock.ClaimToUnlock(req)
	if err != nil {
		return nil, err
	}
	h, err := s.releaseClaim(ctx, req.GetHeader(), &storagepb.Withdraw{Kind: lockKind, Name: name, Holder: holder})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.UnlockResponse{Header: h}, nil
}

func (s *LockService) OpenHolder(ctx context.Context, req *metasrvpb.OpenHolderRequest) (*metasrvpb.OpenHolderResponse, error) {
	if err := lock.ValidateTTL(req.GetTtlMs()); err != nil {
		return nil, err
	}
	var result storagepb.HolderResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER,
		&storagepb.OpenHolder{TtlMs: req.GetTtlMs(), Name: req.GetName(), Owner: s.callerAsOwner(ctx)}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.OpenHolderResponse{Header: h, Holder: result.GetHolder(), CanHoldKeys: s.canHoldKeys()}, nil
}

func (s *LockService) KeepHolder(ctx context.Context, req *metasrvpb.KeepHolderRequest) (*metasrvpb.KeepHolderResponse, error) {
	if err := s.checkHolderPermission(ctx, req.GetHolder(), holderActionRenew); err != nil {
		return nil, err
	}
	h, record, err := s.renewHolder(ctx, req.GetHeader(), req.GetHolder())
	if err != nil {
		return nil, err
	}
	return &metasrvpb.KeepHolderResponse{Header: h, TtlMs: record.GetTtlMs(), CanHoldKeys: s.canHoldKeys()}, nil
}

func (s *LockService) canHoldKeys() bool { return s.member.View().ClusterVersion() >= lock.AttachSince }

func (s *LockService) CloseHolder(ctx context.Context, req *metasrvpb.CloseHolderRequest) (*metasrvpb.CloseHolderResponse, error) {
	if err := s.checkHolderPermission(ctx, req.GetHolder(), holderActionClose); err != nil {
		return &metasrvpb.CloseHolderResponse{Header: member.NewResponseHeader(s.member.View())}, ignoreUnknownHolder(err)
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CLOSE_HOLDER,
		&storagepb.CloseHolder{Holder: req.GetHolder()}, &storagepb.HolderResult{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CloseHolderResponse{Header: h}, nil
}

func (s *LockService) ListLocks(ctx context.Context, req *metasrvpb.ListLocksRequest) (*metasrvpb.ListLocksResponse, error) {
	after, err := respond.ParseNamePageToken(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	kind := lockKind
	if req.GetElections() {
		kind = electionKind
	}
	page := s.budget.NewPage(ctx, cmp.Or(req.GetLimit(), defaultListLimit))
	resp := &metasrvpb.ListLocksResponse{Header: view.Header()}
	resp.NextPageToken, err = respond.Paginate(page, resp, lock.QueuesAfter(view, kind, req.GetPrefix(), []byte(after)),
		func(n lock.NamedQueue) error { return page.Add(s.toNamedClaims(view, n)) },
		func(n lock.NamedQueue) string { return respond.NamePageToken(string(n.Name)) })
	resp.More = resp.NextPageToken != ""
	return resp, err
}

// toNamedClaims converts the queue of one lock or election to its API message. Ages are set only on
// the metasrv leader, because they are measured on its clock.
func (s *LockService) toNamedClaims(view member.ReadView, named lock.NamedQueue) *metasrvpb.NamedClaims {
	claims := &metasrvpb.NamedClaims{Name: named.Name}
	leadership, leads := s.member.Leadership()
	for _, c := range named.Claims {
		claim := &metasrvpb.HolderClaim{Holder: c.GetHolder(), FencingToken: c.GetFencingToken(), Value: c.GetValue()}
		if holder, err := lock.Holder(view, c.GetHolder()); err == nil {
			claim.HolderName, claim.TtlMs = holder.GetName(), holder.GetTtlMs()
			if owner := holder.GetOwner(); owner != nil {
				claim.Owner = &owner.Name
			}
		}
		if leads {
			now := uint64(leadership.Now())
			claim.AgeMs = now - min(now, c.GetClaimedAtMs())
		}
		claims.Claims = append(claims.Claims, claim)
	}
	return claims
}
