package machine

import (
	"context"
	"slices"
	"sync"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Feed keeps the latest revisions in memory for readers. Readers ask for revisions, so a slow
// reader costs nothing. If it is too slow, it gets ErrCompacted. The feed has a limit in bytes, and
// returns its revisions without copying them.
type Feed struct {
	mu sync.Mutex
	// ring has the latest revisions without a gap, the oldest first.
	ring []state.Revision
	// last is the latest revision of the state.
	last  uint64
	bytes int
	limit int
	// changed is closed at the next change. It is nil while no reader waits.
	changed chan struct{}
}

// NewFeed returns a feed for a state at the given revision. It keeps up to limit bytes of changes.
func NewFeed(revision uint64, limit int) *Feed { return &Feed{last: revision, limit: limit} }

// Publish appends the next revisions.
func (f *Feed) Publish(revisions []state.Revision) {
	if len(revisions) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range revisions {
		f.bytes += revisionBytes(&revisions[i])
	}
	f.ring = append(f.ring, revisions...)
	f.last = revisions[len(revisions)-1].Number
	f.trim()
	f.wake()
}

// trim removes at least a quarter of the limit when the feed exceeds it, so that the ring is seldom
// copied. The latest revision stays, however large it is.
func (f *Feed) trim() {
	if f.bytes <= f.limit {
		return
	}
	drop := 0
	for f.bytes > f.limit*3/4 && drop < len(f.ring)-1 {
		f.bytes -= revisionBytes(&f.ring[drop])
		drop++
	}
	// Allocate capacity for the revisions until the next trim. Growing in steps would copy the ring
	// several times.
	kept := f.ring[drop:]
	f.ring = append(make([]state.Revision, 0, len(kept)+drop*5/4), kept...)
}

// Reset removes all revisions, because the state was replaced by one at the given revision.
func (f *Feed) Reset(revision uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ring, f.bytes, f.last = nil, 0, revision
	f.wake()
}

func (f *Feed) wake() {
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
}

// Remembered returns the oldest revision that can be read, and the memory that the feed uses, in
// bytes. For an empty feed, the oldest revision is the next one.
func (f *Feed) Remembered() (oldest uint64, bytes int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.oldest(), f.bytes
}

func (f *Feed) oldest() uint64 { return f.last + 1 - uint64(len(f.ring)) }

// Read returns whole revisions from the given one on. It waits until there is at least one. The
// caller must not modify the result.
func (f *Feed) Read(ctx context.Context, from uint64) ([]state.Revision, error) {
	for {
		found, changed, err := f.read(from)
		if err != nil || found != nil {
			return found, err
		}
		//purity:allow readers of the feed wait here; appliers never do
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// read returns the revisions from the given one on, or a channel to wait for.
func (f *Feed) read(from uint64) (found []state.Revision, changed <-chan struct{}, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	oldest := f.oldest()
	switch {
	case from < oldest:
		return nil, nil, metasrv.ErrCompacted.With("changes are available from revision %d on, but revision %d was requested", oldest, from).At(oldest)
	case from <= f.last:
		return slices.Clip(f.ring[from-oldest:]), nil, nil
	case f.changed == nil:
		f.changed = make(chan struct{})
	}
	return nil, f.changed, nil
}

// revisionBytes returns the approximate memory that a revision keeps in use. It includes values
// that are also in the state, because they may be replaced there.
func revisionBytes(r *state.Revision) int {
	n := 32
	for i := range r.Changes {
		n += r.Changes[i].Size() + 64
	}
	return n
}
