package locks

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/locks"
)

// awaitQueueSpace blocks until the named election's queue has room for another candidate. Waiting
// helps if the queue is full of crashed candidates that will soon expire. It returns
// ErrTooManyClaims if the queue is still full after all candidates have renewed their sessions.
func (s *WaitQueues) awaitQueueSpace(ctx context.Context, kind storagepb.ClaimKind, name []byte, holder uint64, value []byte) error {
	t := s.member.Term()
	err := lock.CheckCapacity(s.member.View(), kind, name, holder, value)
	if err == nil || t == nil {
		return err
	}
	if deadline, limited := ctx.Deadline(); limited {
		bounded, cancel := context.WithTimeout(ctx, time.Until(deadline)*(deadlineMarginDivisor-1)/deadlineMarginDivisor)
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
		case <-s.member.Shutdown().Closing.Done():
			return context.Cause(s.member.Shutdown().Closing)
		}
		if err := s.authorizer.Reauthorize(ctx); err != nil {
			return err
		}
		err = lock.CheckCapacity(s.member.View(), kind, name, holder, value)
	}
	return err
}
