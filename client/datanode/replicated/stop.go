package replicated

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client/datanode/internal/handover"
)

// abortTime is the part of a stop's time that is left to end the saving, and to close the files.
const abortTime = time.Second

// watchStop returns a context that ends when an orderly stop has no more time to save states. The
// stop begins when ctx is done. regions returns the number of regions to hand over.
func watchStop(ctx context.Context, cfg Config, regions func() int) (saving context.Context, release func()) {
	saving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	unregister := context.AfterFunc(ctx, func() {
		limit := handover.Timeout(cfg.StopTimeout, cfg.Probe != nil, regions()) + drainTimeout - abortTime
		timer := time.AfterFunc(limit, cancel)
		context.AfterFunc(saving, func() { timer.Stop() })
	})
	return saving, func() {
		unregister()
		cancel()
	}
}

// saveAndClose saves the states of all replicas, so that the next release replays nothing. When ctx
// is done, it gives up. If the program doesn't return even then, the files are closed later.
func (s *service) saveAndClose(ctx context.Context) error {
	saved := make(chan struct{})
	closed := make(chan error, 1)
	go func() {
		if err := s.storage.saveStates(ctx); err != nil {
			s.logger.Warn("not all states were saved; the next start applies their logs again", "error", err)
		}
		close(saved)
		closed <- s.closeUnlessStuck()
	}()
	select {
	case <-saved:
		return <-closed
	case <-ctx.Done():
	}
	for _, r := range s.storage.intact() {
		r.stop(errClosed)
	}
	select {
	case <-saved:
		return <-closed
	case <-time.After(abortTime):
		s.logger.Warn("the stop doesn't wait for the program to save its state; the next start applies the logs again")
		return nil
	}
}

func (s *storage) saveStates(ctx context.Context) error {
	var workers errgroup.Group
	workers.SetLimit(checkpointWorkers)
	for _, r := range s.intact() {
		workers.Go(func() error {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			var err error
			if !r.queries.isHeldBySlowQuery() {
				err = r.applyCommitted(ctx, r.LogEnd().Seq)
			}
			if err != nil || s.engine != nil || !r.hasUnsavedState() {
				return err
			}
			return r.backend.checkpoint()
		})
	}
	err := workers.Wait()
	if s.engine == nil || ctx.Err() != nil {
		return err
	}
	var unsaved []*replica
	for _, r := range s.intact() {
		if r.hasUnsavedState() {
			unsaved = append(unsaved, r)
		}
	}
	return errors.Join(err, s.checkpoint(unsaved...))
}

// hasUnsavedState is also true for a blocked replica. Its log may have writes of two builds, each
// of which can only go on where the other has stopped.
func (r *replica) hasUnsavedState() bool {
	b := r.blocked.Load()
	return (b == nil || !b.NeedsSnapshot) && r.applied().Seq > r.checkpointSeq.Load()
}
