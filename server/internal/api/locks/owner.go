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

// The owner of a holder never changes, and ids are never used again. So a check before the command
// still holds when the command is applied.

// newOwner returns the owner for a holder that the caller opens, or nil if there can be none.
func (s *Claims) newOwner(ctx context.Context) *storagepb.Owner {
	c := access.CallOf(ctx)
	if c == nil || s.member.View().ClusterVersion() < lock.OwnersSince {
		return nil
	}
	return c.Caller.Owner()
}

// holderAction is what a caller does with a holder. It is the verb in messages.
type holderAction string

const (
	renewsHolder     holderAction = "renew"
	claimsWithHolder holderAction = "claim with"
	usesHolder       holderAction = "use"
	closesHolder     holderAction = "close"
)

// checkOwner returns ErrPermissionDenied if the caller may not do an action with a holder. It
// returns ErrHolderNotFound for a future id, which another caller could get before the command.
func (s *Claims) checkOwner(ctx context.Context, holder uint64, action holderAction) (err error) {
	c := access.CallOf(ctx)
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
		return nil // a retry must get its first result
	case err != nil:
		return err
	case owner == nil, c.Caller.Is(owner), action == renewsHolder && c.Caller.MayRenew(owner):
		return nil
	}
	name := auth.Caller{Name: owner.GetName(), Role: owner.GetRole()}
	if delegated := action == claimsWithHolder && auth.Delegates(owner); !delegated && !c.Caller.MayUse(view, owner, time.Now().UnixMilli()) {
		return metasrv.ErrPermissionDenied.With("%s may not %s holder %d, which belongs to %s; that needs the role admin or operator", c.Caller, action, holder, name)
	}
	c.OtherOwner = name.String()
	return nil
}

// withdraw removes a claim for a caller. If there is no such claim, it does nothing.
func (s *Claims) withdraw(ctx context.Context, h *metasrvpb.RequestHeader, command *storagepb.Withdraw) (*metasrvpb.ResponseHeader, error) {
	if err := s.checkOwner(ctx, command.GetHolder(), usesHolder); err != nil {
		return member.HeaderAt(s.member.View()), ignoreUnknownHolder(err)
	}
	return s.member.Execute(ctx, h, storagepb.CommandKind_COMMAND_KIND_WITHDRAW, command, &storagepb.ClaimResult{})
}

func ignoreUnknownHolder(err error) error {
	if errors.Is(err, metasrv.ErrHolderNotFound) {
		return nil
	}
	return err
}
