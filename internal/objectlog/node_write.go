package objectlog

import (
	"context"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/internal/sleep"
)

const (
	// A node log ends after segmentsPerRegion segments for each linked region, so that its flushes
	// add a sixth to its requests. maxSegments and maxNodeLogBytes bound what a failover reads.
	segmentsPerRegion = 6
	maxSegments       = 4000
	maxNodeLogBytes   = 64 << 20
	// maxSegmentBytes is the size from which a segment takes no more records.
	maxSegmentBytes = 8 << 20
	// gatherTimeout is how long a segment waits for the regions that have reserved it.
	gatherTimeout = 20 * time.Millisecond
	// regionWindow is the number of regions that are flushed or checked at a time.
	regionWindow = 32
	// lastDeletionTimeout limits the deletion of the node log at the end of the process.
	lastDeletionTimeout = 2 * time.Second
)

var errEnded = errors.New("the node log has ended")

// nodeLog is a node log of this process.
type nodeLog struct {
	objects
	// self has the id of the node log.
	self  author
	began time.Time
	// holders has the regions whose logs may link to it. writer.mu guards it.
	holders map[*Log]bool
	// segments and bytes include a failed attempt. Only writer.run changes them.
	segments uint64
	bytes    int
}

// segment collects the records for one object of a node log.
type segment struct {
	// due is closed when the regions that have reserved the segment should add their records.
	due chan struct{}
	// done is closed when err is set.
	done chan struct{}
	err  error

	// writer.mu guards the other fields.
	payload      []byte
	reservations int
}

func newSegment() *segment {
	return &segment{due: make(chan struct{}), done: make(chan struct{})}
}

func (s *segment) finish(err error) {
	s.err = err
	close(s.done)
}

// await returns nil once the segment is stored.
func (s *segment) await(ctx context.Context) error {
	select {
	case <-s.done:
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// writer writes the node logs of this process, one after the other.
type writer struct {
	node *Node
	// wake is signalled after each change of next.
	wake chan struct{}
	// ending counts the goroutines that empty and delete ended node logs.
	ending sync.WaitGroup

	mu sync.Mutex
	// current is nil until a region links to it. The records in next belong to it.
	current *nodeLog
	next    *segment
	stopped bool
}

func (w *writer) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// hold returns the current node log, and keeps it from being deleted until release.
func (w *writer) hold(l *Log) *nodeLog {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current == nil {
		id := 1 + rand.Uint64N(math.MaxUint64)
		w.current = &nodeLog{objects: w.node.objectsOf(id), self: author{id: id}, began: time.Now(), holders: map[*Log]bool{}}
	}
	w.current.holders[l] = true
	return w.current
}

func (w *writer) release(held *nodeLog, l *Log) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(held.holders, l)
}

func (w *writer) holdersOf(held *nodeLog) []*Log {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(held.holders))
}

// reserve waits until the next segment is due. That segment then waits for end.
func (w *writer) reserve(ctx context.Context) (end func()) {
	w.mu.Lock()
	s := w.next
	s.reservations++
	w.mu.Unlock()
	w.signal()
	select {
	case <-s.due:
	case <-s.done:
	case <-ctx.Done():
	}
	return sync.OnceFunc(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		s.reservations--
		w.signal()
	})
}

// add puts a record into the next segment of a node log, and returns the segment. It returns nil if
// the node log has ended, or if the segment is full.
func (w *writer) add(to *nodeLog, r record) *segment {
	w.mu.Lock()
	defer w.mu.Unlock()
	if to != w.current || w.stopped || len(w.next.payload) >= maxSegmentBytes {
		return nil
	}
	w.next.payload = r.appendTo(w.next.payload)
	w.signal()
	return w.next
}

// demand returns what waits for the next segment.
func (w *writer) demand() (s *segment, bytes, reservations int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.next, len(w.next.payload), w.next.reservations
}

// run stores a segment in each interval with records, until ctx is done.
func (w *writer) run(ctx context.Context) {
	defer w.stop(ctx)
	ageChecks := time.NewTicker(w.node.cfg.MaxAge / 10)
	defer ageChecks.Stop()
	var earliest time.Time
	for ctx.Err() == nil {
		var err error
		if _, bytes, reservations := w.demand(); bytes == 0 && reservations == 0 {
			select {
			case <-w.wake:
			case <-ageChecks.C:
			case <-ctx.Done():
			}
		} else if sleep.For(ctx, time.Until(earliest)) {
			earliest = time.Now().Add(w.node.cfg.Interval)
			w.gather()
			err = w.storeSegment(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			w.node.cfg.Logger.Warn("the node log has ended early, so its regions flush their writes", "error", err)
		}
		if err != nil || w.isComplete() {
			ended := w.endCurrent()
			w.ending.Go(func() { w.flushAndDelete(ctx, ended) })
		}
	}
}

// gather lets the regions that have reserved the next segment add their records.
func (w *writer) gather() {
	s, _, reservations := w.demand()
	close(s.due)
	timeout := time.After(gatherTimeout)
	for ; reservations > 0; _, _, reservations = w.demand() {
		select {
		case <-w.wake:
		case <-timeout:
			return
		}
	}
}

// storeSegment creates the next object of the current node log, if there are records.
func (w *writer) storeSegment(ctx context.Context) error {
	w.mu.Lock()
	s, log := w.next, w.current
	w.next = newSegment()
	w.mu.Unlock()
	var err error
	if len(s.payload) > 0 {
		log.segments++
		log.bytes += len(s.payload)
		err = log.claim(ctx, logName(log.segments), object{author: log.self, payload: s.payload})
	}
	s.finish(err)
	return err
}

// isComplete reports whether the current node log should end.
func (w *writer) isComplete() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	log, cfg := w.current, &w.node.cfg
	if log == nil {
		return false
	}
	length := max(cfg.MinSegments, min(segmentsPerRegion*len(log.holders), maxSegments))
	return log.segments >= uint64(length) || log.bytes >= maxNodeLogBytes || time.Since(log.began) >= cfg.MaxAge
}

// endCurrent returns the current node log, which gets no more segments. It may return nil.
func (w *writer) endCurrent() *nodeLog {
	w.mu.Lock()
	defer w.mu.Unlock()
	ended := w.current
	w.current = nil
	w.next.finish(errEnded)
	w.next = newSegment()
	return ended
}

func (w *writer) flushAndDelete(ctx context.Context, ended *nodeLog) {
	var flushes errgroup.Group
	flushes.SetLimit(regionWindow)
	for _, l := range w.holdersOf(ended) {
		flushes.Go(func() error {
			l.leave(ctx, ended)
			return nil
		})
	}
	_ = flushes.Wait() // a region that has failed stays a holder
	w.deleteUnlessHeld(ctx, ended)
}

// deleteUnlessHeld deletes the segments of an ended node log. It leaves the node log to a sweep if
// a region may still link to it, or if the deletion fails.
func (w *writer) deleteUnlessHeld(ctx context.Context, ended *nodeLog) {
	if len(w.holdersOf(ended)) > 0 {
		return
	}
	if err := ended.deleteSegments(ctx); err != nil && ctx.Err() == nil {
		w.node.cfg.Logger.Warn("a node log could not be deleted yet", "error", err)
	}
}

// stop refuses all further records, and deletes the last node log.
func (w *writer) stop(ctx context.Context) {
	w.mu.Lock()
	w.stopped = true
	w.mu.Unlock()
	ended := w.endCurrent()
	s, _, _ := w.demand()
	close(s.due)
	w.ending.Wait()
	if ended != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastDeletionTimeout)
		defer cancel()
		w.deleteUnlessHeld(ctx, ended)
	}
}
