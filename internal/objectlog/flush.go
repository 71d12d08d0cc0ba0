package objectlog

import (
	"context"
	"time"
)

// maxUnflushedBytes limits what a region has only in a node log. A larger amount is worth a request
// of its own.
const maxUnflushedBytes = 1 << 20

// link says that a region's log continues in a node log.
type link struct {
	// nodeLog is 0 if it doesn't.
	nodeLog uint64
	// position is the number of the flush with the link. The region's records in the node log have
	// it too.
	position uint64
}

// AwaitSegment returns when the node log is about to store its next segment, or at once if the next
// batch won't go there. The segment then waits briefly for an Append, or for done. So that batch
// can include the writes that have arrived meanwhile.
func (l *Log) AwaitSegment(ctx context.Context) (done func()) {
	l.mu.Lock()
	linked := l.link
	l.mu.Unlock()
	if linked != nil {
		l.endReservation = l.node.writer.reserve(ctx, linked)
	}
	return l.endReservation
}

// appendBatched adds a batch to the linked node log. If that fails, a flush stores the batch, and
// voids its record.
func (l *Log) appendBatched(ctx context.Context, batch []byte) error {
	l.quiet = l.quiet && time.Since(l.appendedAt[0]) > l.node.cfg.MaxAge
	l.appendedAt = [2]time.Time{l.appendedAt[1], time.Now()}
	var joined *segment
	if l.link != nil && l.unflushedBytes+int64(len(batch)) <= maxUnflushedBytes {
		joined = l.node.writer.add(l.link, record{recordKey{l.node.relative(l.prefix), l.end}, uint64(len(l.unflushed)), batch})
		l.mu.Lock()
		l.lastSegment = joined
		l.mu.Unlock()
	}
	l.endReservation()
	if joined == nil || joined.await(ctx) != nil {
		if err := ctx.Err(); err != nil {
			return err
		}
		return l.flush(ctx, append(l.unflushed, batch), !l.quiet)
	}
	l.unflushed = append(l.unflushed, batch)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unflushedBytes += int64(len(batch))
	return nil
}

// Unlink moves the region's batches from the node log into its own log. A snapshot needs that. It
// also spares the next owner the node log, and the other regions a flush.
func (l *Log) Unlink(ctx context.Context) error {
	return l.exclusively(ctx, func() error {
		if l.link == nil {
			return nil
		}
		return l.flush(ctx, l.unflushed, false)
	})
}

// leave flushes the log if it links to a node log that has ended. A region gets a new link only if
// the last one has saved a request.
func (l *Log) leave(ctx context.Context, ended *nodeLog) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.lifetime, cancel)()
	_ = l.exclusively(ctx, func() error { // the next Append returns the error
		if l.link != ended || l.lifetime.Err() != nil || l.checkLease != nil && l.checkLease() != nil {
			return nil
		}
		l.quiet = len(l.unflushed) < 2
		return l.flush(ctx, l.unflushed, !l.quiet)
	})
}

// flush stores batches as the next object of the region's own log, which replaces the previous
// link. With relink, the object links to the current node log, if there is one. The caller holds
// l.appending.
func (l *Log) flush(ctx context.Context, batches [][]byte, relink bool) error {
	content := flush{batches: batches}
	var next *nodeLog
	if relink && l.node.isBatching() {
		next = l.node.writer.hold(ctx, l, l.end+1) // first, because even a failed flush may take effect
	}
	if next != nil {
		content.nodeLog = next.self.id
	}
	if err := l.appendObject(ctx, object{author: l.self, payload: content.encode(), isFlush: true}); err != nil {
		return err
	}
	if l.link != nil && l.link != next {
		l.node.writer.release(l.link, l)
	}
	l.unflushed = nil
	l.mu.Lock()
	defer l.mu.Unlock()
	l.link = next
	return nil
}
