package replicated

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/objectlog"
)

const (
	// A preloaded region reads its log each followInterval, until followTime after metasrv has
	// asked.
	followInterval = 500 * time.Millisecond
	followTime     = time.Minute
	// A preload has caught up after a round of less than followInterval, or after maxCatchUpRounds.
	maxCatchUpRounds = 10
	// An owner postpones its checkpoints for followTime, and for a load at minPreloadRate in bytes
	// a second. Their collections would delete what the target reads.
	minPreloadRate = 1 << 20
)

// preload is a region that follows the log of its owner, because it is about to move here. Whoever
// removes it from objectEngine.preloads must open it, or close its machine.
type preload struct {
	region   *sharedRegion
	follower *objectlog.Follower
	// requests has a channel for the result of each call of Preload.
	requests chan chan<- error
	// taken is closed by Open. done is closed when the follower is no longer in use.
	taken, done chan struct{}
	cancel      context.CancelFunc
}

// PrepareMove implements shared.MovePreparer.
func (r *sharedRegion) PrepareMove(ctx context.Context, repair bool) error {
	r.movingUntil.Store(new(time.Now().Add(followTime + time.Duration(r.log.Bytes()/minPreloadRate)*time.Second)))
	err := r.withTurn(ctx, func() error {
		if err := r.log.MarkEnd(r.storing); err != nil {
			return r.resign(err)
		}
		return nil
	})
	if err != nil || !repair {
		return err
	}
	r.machine.logger.Warn("another datanode can't load the region, so a checkpoint replaces its objects")
	if err := r.checkpoint(ctx); err != nil {
		return err
	}
	_ = r.log.Collect(ctx) // the next collection deletes the rest
	return nil
}

func (r *sharedRegion) isMoving() bool {
	until := r.movingUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// Preload implements shared.Preloader. The load outlasts ctx, so that a repeated call continues it.
func (e *objectEngine) Preload(ctx context.Context, info shared.RegionInfo) error {
	result := make(chan error, 1)
	for sent := false; !sent; {
		p := e.preloadOf(info)
		select {
		case p.requests <- result:
			sent = true
		case <-p.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	select {
	case err := <-result:
		if _, blocked := errors.AsType[*datanode.BlockedError](err); blocked {
			return nil // this build needs the checkpoint that the owner stores in the handover
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// preloadOf returns the preload of a region, and starts it if needed.
func (e *objectEngine) preloadOf(info shared.RegionInfo) *preload {
	e.mu.Lock()
	defer e.mu.Unlock()
	if p := e.preloads[info.Region]; p != nil {
		return p
	}
	p := &preload{requests: make(chan chan<- error), taken: make(chan struct{}), done: make(chan struct{})}
	p.region, p.follower = e.follow(info)
	ctx, cancel := context.WithCancel(e.background)
	p.cancel = cancel
	e.preloads[info.Region] = p
	e.backgroundWork.Go(func() {
		defer close(p.done)
		defer cancel()
		p.run(ctx)
		if e.removePreload(p) {
			_ = p.region.machine.close() // nobody has seen its state
		}
	})
	return p
}

// removePreload reports whether p was still registered.
func (e *objectEngine) removePreload(p *preload) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	region := p.region.info.Region
	registered := e.preloads[region] == p
	if registered {
		delete(e.preloads, region)
	}
	return registered
}

// takePreloaded returns the region and the follower for an opening. They are new without a preload.
func (e *objectEngine) takePreloaded(ctx context.Context, info shared.RegionInfo) (*sharedRegion, *objectlog.Follower) {
	e.mu.Lock()
	p := e.preloads[info.Region]
	delete(e.preloads, info.Region)
	e.mu.Unlock()
	if p == nil {
		return e.follow(info)
	}
	close(p.taken)
	defer context.AfterFunc(ctx, p.cancel)()
	<-p.done
	p.region.info.Units.CountAs(info.Units) // the machine may have kept this counter
	p.region.info = info
	return p.region, p.follower
}

// run follows the log until the region is taken, or until an error.
func (p *preload) run(ctx context.Context) {
	var rounds <-chan time.Time
	expired := time.After(followTime)
	for err := error(nil); err == nil; {
		select {
		case result := <-p.requests:
			err = p.catchUp(ctx)
			result <- err
			rounds = time.Tick(followInterval)
			expired = time.After(followTime)
		case <-rounds:
			err = p.follower.CatchUp(ctx)
		case <-p.taken:
			return
		case <-expired:
			return
		case <-ctx.Done():
			return
		}
	}
}

// catchUp reads the log until little is left for the opening.
func (p *preload) catchUp(ctx context.Context) error {
	for range maxCatchUpRounds {
		began := time.Now()
		if err := p.follower.CatchUp(ctx); err != nil || time.Since(began) < followInterval {
			return err
		}
	}
	return nil
}
