package locks

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/locks"
)

// awaitCapacity waits until there is capacity for another claim on a name. When many candidates
// have died together, their claims take up the capacity until they expire. awaitCapacity returns
// ErrTooManyClaims if there is no capacity, and every holder with a claim was renewed after the
// call began.
func (s *Claims) awaitCapacity(ctx context.Context, kind storagepb.ClaimKind, name []byte, holder uint64, value []byte) error {
	t := s.member.Term()
	err := lock.CheckCapacity(s.member.View(), kind, name, holder, value)
	if err == nil || t == nil {
		return err
	}
	if deadline, limited := ctx.Deadline(); limited {
		bounded, cancel := context.WithTimeout(ctx, time.Until(deadline)*(deadlineParts-1)/deadlineParts)
		defer cancel()
		ctx = bounded
	}
	began := t.Now()
	ticker := time.NewTicker(locks.Period)
	defer ticker.Stop()
	for err != nil && lock.AnyNotRenewed(s.member.View(), kind, name, began) {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return err
		case <-t.Context().Done():
			return context.Cause(t.Context())
		case <-s.member.Shutdown().Ending.Done():
			return context.Cause(s.member.Shutdown().Ending)
		}
		if err := s.authorizer.Reauthorize(ctx); err != nil {
			return err
		}
		err = lock.CheckCapacity(s.member.View(), kind, name, holder, value)
	}
	return err
}
