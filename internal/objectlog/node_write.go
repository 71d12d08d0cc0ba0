package objectlog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client/datanode/shared"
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
	// segmentTimeout ends the attempts to store a segment. The regions then store their batches by
	// themselves, for failurePause at least.
	segmentTimeout = 20 * time.Second
	failurePause   = time.Minute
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
	// holders has the regions whose logs may link to it, with the position of their last links.
	// writer.mu guards it.
	holders map[*Log]uint64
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
	// wanted is true if a region has found no current node log.
	wanted bool
	// begun is closed after each attempt to begin a node log. failure is not nil from a failed
	// attempt or segment until an attempt succeeds.
	begun   chan struct{}
	failure error
}

func (w *writer) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// hold returns the current node log, and keeps it from being deleted until release. It waits for a
// new node log unless the last one has failed, so it may return nil.
func (w *writer) hold(ctx context.Context, l *Log, position uint64) *nodeLog {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current == nil && w.failure == nil {
		w.wanted = true
		w.signal()
		begun := w.begun
		w.mu.Unlock()
		select {
		case <-begun:
		case <-ctx.Done():
		}
		w.mu.Lock()
	}
	if w.current != nil {
		w.current.holders[l] = position
	}
	return w.current
}

func (w *writer) release(held *nodeLog, l *Log) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(held.holders, l)
}

func (w *writer) holdersOf(held *nodeLog) map[*Log]uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(held.holders)
}

// reserve waits until the next segment of a node log is due. That segment then waits for end.
func (w *writer) reserve(ctx context.Context, in *nodeLog) (end func()) {
	w.mu.Lock()
	if in != w.current {
		w.mu.Unlock()
		return func() {}
	}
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
	if to != w.current || len(w.next.payload) >= maxSegmentBytes {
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

// run writes node logs until ctx is done.
func (w *writer) run(ctx context.Context) {
	defer w.ending.Wait()
	defer w.setState(nil, errEnded)
	for w.awaitWanted(ctx) {
		id := 1 + rand.Uint64N(math.MaxUint64)
		log := &nodeLog{objects: w.node.objectsOf(id), self: author{id: id}, began: time.Now(), holders: map[*Log]uint64{}}
		err := log.put(ctx, headerNumber, record{}.appendTo(nil))
		if err == nil {
			w.setState(log, nil)
			w.node.cfg.ReportBatching(nil)
			err = w.storeSegments(ctx, log)
		}
		if errors.Is(err, ErrFenced) {
			err = nil // a seal is no fault of the store
		}
		w.setState(nil, err)
		w.ending.Go(func() { w.flushAndDelete(ctx, log) })
		if err != nil && ctx.Err() == nil {
			w.node.cfg.Logger.Warn("writes can't be batched, so each region stores its own", "error", err)
			w.node.cfg.ReportBatching(err)
			sleep.For(ctx, failurePause)
		}
	}
}

// awaitWanted waits until a node log should begin. After a failure, that is a test of the store.
func (w *writer) awaitWanted(ctx context.Context) bool {
	for ctx.Err() == nil {
		w.mu.Lock()
		wanted := w.wanted || w.failure != nil
		w.mu.Unlock()
		if wanted {
			return true
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// setState replaces the current node log by another or by nil. The waiting records fail.
func (w *writer) setState(current *nodeLog, failure error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.current = current
	w.failure = failure
	w.wanted = false
	w.next.finish(errEnded)
	w.next = newSegment()
	close(w.begun)
	w.begun = make(chan struct{})
}

// storeSegments stores a segment in each interval with records, until the node log should end.
func (w *writer) storeSegments(ctx context.Context, log *nodeLog) error {
	expiry := time.After(w.node.cfg.MaxAge)
	var earliest time.Time
	for !w.isComplete(log) && ctx.Err() == nil {
		if _, bytes, reservations := w.demand(); bytes == 0 && reservations == 0 {
			select {
			case <-w.wake:
			case <-expiry:
			case <-ctx.Done():
			}
		} else if sleep.For(ctx, time.Until(earliest)) {
			earliest = time.Now().Add(w.node.cfg.Interval)
			w.gather()
			if err := w.storeSegment(ctx, log); err != nil {
				return err
			}
		}
	}
	return nil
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

// storeSegment creates the next object of a node log, if there are records.
func (w *writer) storeSegment(ctx context.Context, log *nodeLog) error {
	w.mu.Lock()
	s := w.next
	w.next = newSegment()
	w.mu.Unlock()
	var err error
	if len(s.payload) > 0 {
		log.segments++
		log.bytes += len(s.payload)
		err = log.put(ctx, log.segments, s.payload)
	}
	s.payload = nil // each region keeps its last segment
	s.finish(err)
	return err
}

func (log *nodeLog) put(ctx context.Context, number uint64, payload []byte) error {
	ctx, cancel := context.WithTimeout(ctx, segmentTimeout)
	defer cancel()
	if err := log.claim(ctx, logName(number), object{author: log.self, payload: payload}); err != nil {
		return fmt.Errorf("store %s%s: %w", log.prefix, logName(number), err)
	}
	return nil
}

// isComplete reports whether a node log should end.
func (w *writer) isComplete(log *nodeLog) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	length := max(w.node.cfg.MinSegments, min(segmentsPerRegion*len(log.holders), maxSegments))
	return log.segments >= uint64(length) || log.bytes >= maxNodeLogBytes || time.Since(log.began) >= w.node.cfg.MaxAge
}

// flushAndDelete has the regions leave an ended node log. It leaves that to a sweep if a region
// still needs it, or if the deletion fails.
func (w *writer) flushAndDelete(ctx context.Context, ended *nodeLog) {
	var flushes errgroup.Group
	flushes.SetLimit(regionWindow)
	for l := range w.holdersOf(ended) {
		flushes.Go(func() error {
			l.leave(ctx, ended)
			return nil
		})
	}
	_ = flushes.Wait() // a region that has failed stays a holder
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), lastDeletionTimeout)
		defer cancel()
	}
	for l, position := range w.holdersOf(ended) {
		if needed, err := w.node.isNeeded(ctx, recordKey{w.node.relative(l.prefix), position}); needed || err != nil {
			return
		}
	}
	if err := ended.deleteAll(ctx); err != nil && ctx.Err() == nil {
		w.node.cfg.Logger.Warn("a node log could not be deleted yet", "error", err)
	}
}

// deleteAll deletes the header first, so that nobody takes the rest for a node log with a gap. The
// seals can go too, because the writer has stopped.
func (log *nodeLog) deleteAll(ctx context.Context) error {
	if err := log.store.Delete(ctx, []string{log.prefix + logName(headerNumber)}); err != nil {
		return err
	}
	return log.deleteIf(ctx, "", func(shared.Object) bool { return true })
}
