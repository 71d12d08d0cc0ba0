package locks

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/member"
)

// Ownership of a holder (lock session) is checked before the command is proposed. That is free of
// races, because owners never change and holder ids are never reused.

// callerAsOwner returns the caller's identity, to be stored in a new holder (lock session). It
// returns nil without --auth, or if the cluster version doesn't support owners.
func (s *WaitQueues) callerAsOwner(ctx context.Context) *storagepb.Owner {
	c := access.CallInfoFromContext(ctx)
	if c == nil || s.member.View().ClusterVersion() < lock.OwnersSince {
		return nil
	}
	return c.Caller.AsLockOwner()
}

// holderAction is an operation on a holder (lock session). Its value is the verb used in error
// messages.
type holderAction string

const (
	holderActionRenew holderAction = "renew"
	holderActionClaim holderAction = "claim with"
	holderActionUse   holderAction = "use"
	holderActionClose holderAction = "close"
)

// checkHolderPermission returns ErrPermissionDenied if the caller may not perform action on holder
// (a lock session). It rejects an unallocated id with ErrHolderNotFound. Otherwise the id could be
// allocated to another caller between this check and the command.
func (s *WaitQueues) checkHolderPermission(ctx context.Context, holder uint64, action holderAction) (err error) {
	c := access.CallInfoFromContext(ctx)
	if c == nil {
		return nil
	}
	view := s.member.View()
	if !lock.WasOpened(view, holder) {
		if view, err = s.member.Barrier(ctx); err != nil {
			return err
		}
	}
	record, err := lock.Holder(view, holder)
	owner := record.GetOwner()
	switch {
	case errors.Is(err, metasrv.ErrHolderNotFound) && lock.WasOpened(view, holder):
		return nil // the holder is closed; let a retry get its stored result
	case err != nil:
		return err
	case owner == nil, c.Caller.IsOwner(owner), action == holderActionRenew && c.Caller.MayRenewHolder(owner):
		return nil
	}
	name := auth.Caller{Name: owner.GetName(), Role: owner.GetRole()}
	if delegated := action == holderActionClaim && auth.CanDelegateHolder(owner); !delegated && !c.Caller.MayUseHolder(view, owner, time.Now().UnixMilli()) {
		return metasrv.ErrPermissionDenied.With("%s may not %s holder %d, which belongs to %s; that needs the role admin or operator", c.Caller, action, holder, name)
	}
	c.OtherOwner = name.String()
	return nil
}

// releaseClaim checks ownership, then releases the lock or candidacy that command identifies. A
// missing claim is not an error.
func (s *WaitQueues) releaseClaim(ctx context.Context, h *metasrvpb.RequestHeader, command *storagepb.Withdraw) (*metasrvpb.ResponseHeader, error) {
	if err := s.checkHolderPermission(ctx, command.GetHolder(), holderActionUse); err != nil {
		return member.NewResponseHeader(s.member.View()), ignoreUnknownHolder(err)
	}
	return s.member.Execute(ctx, h, storagepb.CommandKind_COMMAND_KIND_WITHDRAW, command, &storagepb.ClaimResult{})
}

func ignoreUnknownHolder(err error) error {
	if errors.Is(err, metasrv.ErrHolderNotFound) {
		return nil
	}
	return err
}
