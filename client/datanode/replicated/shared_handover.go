package replicated

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv/client/datanode/shared"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// handoverWait is how long the next owner waits for the last objects of a region, at most.
	handoverWait = time.Second
	// maxAwaitedBytes is the size up to which the next owner waits for a checkpoint.
	maxAwaitedBytes = 4 << 20
)

// isHandedOver reports whether an opening has ended in order, so that its region should be saved.
func (e *objectEngine) isHandedOver(opening context.Context) bool {
	return !e.failed.Load() && errors.Is(context.Cause(opening), shared.ErrHandover)
}

// awaitClosing waits for the regions that store their last objects, until the stop has no more
// time.
func (e *objectEngine) awaitClosing() {
	closed := make(chan struct{})
	go func() {
		e.closing.Wait()
		close(closed)
	}()
	select {
	case <-closed:
		return
	case <-e.saving.Done():
	}
	select {
	case <-closed:
	case <-time.After(abortTime):
		e.logger.Warn("the stop doesn't wait for the program to save its state; the next owners apply the logs again")
	}
}

// storeContext returns the context for the objects of an opening. After a handover, it lasts until
// release or the end of the stop, so that the last batch has a known outcome.
func (e *objectEngine) storeContext(opening context.Context) (_ context.Context, release context.CancelFunc) {
	ctx, release := context.WithCancel(e.saving)
	context.AfterFunc(opening, func() {
		if !e.isHandedOver(opening) && e.stopBegan.Err() == nil {
			release()
		}
	})
	return ctx, release
}

// PrepareHandover implements shared.HandoverPreparer.
func (r *sharedRegion) PrepareHandover(ctx context.Context) {
	ready := make(chan struct{}, 1)
	r.work.Go(func() { r.saveForNextOwner(ready) })
	awaitHandover(ctx, ready)
}

// Close ends the goroutines of the region, and saves it after a handover. What the next owner need
// not wait for goes on in the background.
func (e *objectEngine) Close(ctx context.Context, r *sharedRegion) error {
	ready := make(chan struct{}, 1)
	e.closing.Go(func() {
		defer signal(ready)
		defer r.release()
		defer r.log.Close()
		r.work.Wait()
		if e.isHandedOver(r.opening) {
			r.saveForNextOwner(ready)
		}
		r.log.AwaitLastRecord(ctx)
		if err := r.machine.close(); err != nil {
			r.machine.logger.Warn("the state machine was not closed", "error", err)
		}
	})
	awaitHandover(ctx, ready)
	return nil
}

func awaitHandover(ctx context.Context, ready <-chan struct{}) {
	select {
	case <-ready:
	case <-time.After(handoverWait):
	case <-ctx.Done():
	}
}

// saveForNextOwner finishes the region's log. It also stores a checkpoint if the datanode stops, or
// if the next owner may be unable to apply the log. It signals ready when that owner may go on.
func (r *sharedRegion) saveForNextOwner(ready chan<- struct{}) {
	defer signal(ready)
	ctx := r.storing
	stopping := r.engine.stopBegan.Err() != nil
	var unsaved, mayBeNeeded bool
	err := r.withTurn(ctx, func() error {
		if stopping && r.needsVersionEntry() {
			if err := r.store(ctx, []*datanodepb.Entry{r.emptyEntry()}); err != nil {
				return err
			}
		}
		unsaved = r.progress.applied.Seq > r.checkpointSeq.Load()
		mayBeNeeded = !r.engine.build.versions.IsDeclared() || uint64(r.progress.version) > r.checkpointVersion.Load()
		return r.finishOwnLog(ctx)
	})
	awaited := mayBeNeeded && r.log.Bytes() <= maxAwaitedBytes
	if !awaited {
		signal(ready)
	}
	if err == nil && unsaved && (stopping || mayBeNeeded) {
		if err = r.checkpoint(ctx); err == nil {
			signal(ready)
			_ = r.log.Collect(ctx) // the next collection deletes the rest
		}
	}
	if err != nil {
		r.machine.logger.Warn("the region was not saved, so its next owner applies the log again", "error", err)
	}
}
