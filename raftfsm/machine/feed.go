package machine

import (
	"context"
	"slices"
	"sync"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Feed is a size-limited, in-memory log of recent state changes, for watches. Readers pull
// revisions, which are not copied, so a slow reader costs nothing. A reader that falls too far
// behind gets ErrCompacted.
type Feed struct {
	mu sync.Mutex
	// revisions holds consecutive revisions, oldest first.
	revisions []state.Revision
	// lastRevision is the latest revision of the state.
	lastRevision uint64
	bytes        int
	maxBytes     int
	// changed is closed at the next change. It is nil while no reader waits.
	changed chan struct{}
}

// NewFeed returns a feed for a state at the given revision. It keeps up to limit bytes of changes.
func NewFeed(revision uint64, limit int) *Feed { return &Feed{lastRevision: revision, maxBytes: limit} }

// Publish appends revisions, which must directly follow the last one, and wakes waiting readers.
func (f *Feed) Publish(revisions []state.Revision) {
	if len(revisions) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range revisions {
		f.bytes += revisionBytes(&revisions[i])
	}
	f.revisions = append(f.revisions, revisions...)
	f.lastRevision = revisions[len(revisions)-1].Number
	f.trim()
	f.wakeReaders()
}

// trim drops the oldest revisions if the feed is over its limit. It shrinks the feed to 3/4 of the
// limit, so that trimming is rare. It always keeps the latest revision.
func (f *Feed) trim() {
	if f.bytes <= f.maxBytes {
		return
	}
	drop := 0
	for f.bytes > f.maxBytes*3/4 && drop < len(f.revisions)-1 {
		f.bytes -= revisionBytes(&f.revisions[drop])
		drop++
	}
	// Preallocate enough capacity to last until the next trim, so that append doesn't copy the
	// slice repeatedly.
	kept := f.revisions[drop:]
	f.revisions = append(make([]state.Revision, 0, len(kept)+drop*5/4), kept...)
}

// Reset empties the feed and restarts it at the given revision. Call it when the whole state is
// replaced.
func (f *Feed) Reset(revision uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.revisions, f.bytes, f.lastRevision = nil, 0, revision
	f.wakeReaders()
}

func (f *Feed) wakeReaders() {
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
}

// Remembered returns the oldest readable revision and the feed's memory use in bytes. If the feed
// is empty, oldest is the next revision to be published.
func (f *Feed) Remembered() (oldest uint64, bytes int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.oldestRevision(), f.bytes
}

func (f *Feed) oldestRevision() uint64 { return f.lastRevision + 1 - uint64(len(f.revisions)) }

// Read returns all revisions starting at the given number, blocking until there is at least one.
// The caller must not modify the result.
func (f *Feed) Read(ctx context.Context, from uint64) ([]state.Revision, error) {
	for {
		found, changed, err := f.tryRead(from)
		if err != nil || found != nil {
			return found, err
		}
		//purity:allow readers of the feed wait here; appliers never do
		select {
		//purity:allow only readers of the feed wait here
		case <-changed:
		//purity:allow only readers of the feed wait here
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// tryRead is the non-blocking part of Read. If no revision is available yet, it returns a channel
// that is closed at the next change.
func (f *Feed) tryRead(from uint64) (found []state.Revision, changed <-chan struct{}, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	oldest := f.oldestRevision()
	switch {
	case from < oldest:
		return nil, nil, metasrv.ErrCompacted.With("changes are available from revision %d on, but revision %d was requested", oldest, from).WithRevision(oldest)
	case from <= f.lastRevision:
		return slices.Clip(f.revisions[from-oldest:]), nil, nil
	case f.changed == nil:
		f.changed = make(chan struct{})
	}
	return nil, f.changed, nil
}

// revisionBytes estimates the memory that r retains. It also counts values shared with the state,
// because r keeps them alive after they are overwritten.
func revisionBytes(r *state.Revision) int {
	n := 32
	for i := range r.Changes {
		n += r.Changes[i].Size() + 64
	}
	return n
}
