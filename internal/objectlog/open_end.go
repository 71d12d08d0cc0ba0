package objectlog

import (
	"context"
	"errors"
	"fmt"
)

// errLogHasGrown means that another opener has continued the log beyond the replay.
var errLogHasGrown = fmt.Errorf("%w, and has continued it", ErrFenced)

// checkBeforeFence returns ErrDamaged if the end of the log is known to be lost. A fence would take
// the number of a lost object, and each further attempt would leave another fence.
func (f *Follower) checkBeforeFence(ctx context.Context) error {
	if f.link.nodeLog == 0 {
		return f.checkOwnEnd()
	}
	if f.link.position == f.log.end {
		return nil // the writer of the link may still add records
	}
	_, err := f.readLinked(ctx)
	return f.unlessContinued(ctx, err)
}

// checkOwnEnd returns ErrDamaged if a log without a link has lost its last objects.
func (f *Follower) checkOwnEnd() error {
	return f.checkEnd(nil, fmt.Sprintf("the objects from %s%s on", f.log.prefix, logName(f.log.end+1)))
}

// checkEnd returns a short error, because metasrv keeps only 200 bytes of it.
func (f *Follower) checkEnd(rest [][]byte, lostObjects string) error {
	if f.replay.CheckEnd == nil {
		return nil
	}
	if err := f.replay.CheckEnd(rest); err != nil {
		return fmt.Errorf("%w: the store lacks %s: %w", ErrDamaged, lostObjects, err)
	}
	return nil
}

// readLinked returns the batches that the linked node log has for the region. With ErrDamaged, it
// returns the batches before the damage.
func (f *Follower) readLinked(ctx context.Context) ([][]byte, error) {
	l := f.log
	if l.node == nil {
		return nil, errors.New("the log links to a node log, which this program doesn't read")
	}
	batches, err := l.node.linkedBatches(ctx, l.objects, f.link)
	if err == nil {
		segments := l.node.objectsOf(f.link.nodeLog).prefix + logFolder
		err = f.checkEnd(batches, fmt.Sprintf("the last objects in %s or %s%s", segments, l.prefix, logFolder))
	}
	if errors.Is(err, ErrDamaged) {
		err = errors.Join(err, l.node.keepForRepair(ctx, l.objects, f.link))
	}
	return batches, err
}

// replayLinked applies the batches of readLinked, also with ErrDamaged.
func (f *Follower) replayLinked(ctx context.Context) ([][]byte, error) {
	batches, err := f.readLinked(ctx)
	if applyErr := f.apply(batches); applyErr != nil {
		return nil, fmt.Errorf("apply node log %016x: %w", f.link.nodeLog, applyErr)
	}
	return batches, err
}

// adoptLinked copies the linked batches into the region's own log. That also fails a slow opener,
// which may have read the node log during its deletion.
func (f *Follower) adoptLinked(ctx context.Context) error {
	batches, err := f.replayLinked(ctx)
	if err != nil {
		return f.unlessContinued(ctx, err)
	}
	return f.log.exclusively(ctx, func() error { return f.log.flush(ctx, batches, len(batches) > 0) })
}

// unlessContinued returns err, unless another opener has made the missing objects unnecessary.
func (f *Follower) unlessContinued(ctx context.Context, err error) error {
	if errors.Is(err, ErrDamaged) {
		if later, _ := f.log.list(ctx, logFolder, logName(f.log.end)); later.found {
			return errLogHasGrown
		}
	}
	return err
}
