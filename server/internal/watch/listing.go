package watch

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// listingBytes limits the total size of the pages that a shared listing buffers.
	listingBytes = 16 << 20
	// slowReaderTimeout is how long a listing with a full buffer waits for its slowest reader.
	slowReaderTimeout = time.Second
)

// listing is the initial state of a watch topic, as encoded pages that several watches share. Pages
// are produced on demand and buffered for the other readers.
//
// When the buffer reaches listingBytes, the fastest reader waits for the slowest. After a timeout,
// the oldest page is dropped, and the slow reader continues with a private listing.
type listing struct {
	revision uint64
	began    time.Time
	// restart creates a new listing of the same view, starting at the first page.
	restart func() *listing
	stop    func()

	mu      sync.Mutex
	readers map[*listReader]struct{}
	produce func() (page []byte, last bool, err error)
	pages   [][]byte
	// first is the page number of pages[0]. bytes is the total size of pages.
	first, bytes int
	// complete is set once the last page is produced, or production has failed with err.
	complete bool
	err      error
	// dropped is closed and replaced whenever a page is dropped.
	dropped chan struct{}
}

// join adds r as a reader. It returns false if page 0 has already been dropped.
func (l *listing) join(r *listReader) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.first > 0 {
		return false
	}
	l.readers[r] = struct{}{}
	return true
}

// drop evicts the oldest buffered page. The caller must hold l.mu.
func (l *listing) drop() {
	l.bytes -= len(l.pages[0])
	l.pages, l.first = l.pages[1:], l.first+1
	close(l.dropped)
	l.dropped = make(chan struct{})
}

// release evicts pages that all readers have consumed, until the buffer is below its limit. The
// caller must hold l.mu.
func (l *listing) release() {
	lowest := l.first + len(l.pages)
	for r := range l.readers {
		if r.at >= l.first { // skip readers whose next page was already evicted
			lowest = min(lowest, r.at)
		}
	}
	for l.bytes >= listingBytes && l.first < lowest {
		l.drop()
	}
}

// extend produces the next page and buffers it. The caller must hold l.mu.
func (l *listing) extend() {
	page, last, err := l.produce()
	if l.complete = last || err != nil; err != nil {
		l.err = err
	} else {
		l.pages = append(l.pages, page)
		l.bytes += len(page)
	}
	if !l.complete {
		return
	}
	// Clear produce and restart, because they pin the view in memory. Keep restart if a reader has
	// already missed a dropped page. No reader can miss one after the last page is produced.
	l.produce = nil
	for r := range l.readers {
		if r.at < l.first {
			return
		}
	}
	l.restart = nil
}

// listReader is one watch's cursor into a shared listing.
type listReader struct {
	lists *Listings
	list  *listing
	// at is the number of the next page to read. list.mu guards it.
	at int
	// own is the private listing used after this reader fell too far behind, or nil.
	own *listing
}

func (r *listReader) revision() uint64 { return r.list.revision }

// close unregisters the reader. It is idempotent.
func (r *listReader) close() {
	if r.own != nil {
		r.own.stop()
	}
	r.lists.mu.Lock()
	defer r.lists.mu.Unlock()
	l := r.list
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, reads := l.readers[r]; !reads {
		return
	}
	delete(l.readers, r)
	if len(l.readers) > 0 {
		l.release()
		return
	}
	l.stop()
	if r.lists.current == l {
		r.lists.current = nil
	}
}

// errLeftBehind means that the shared listing has already evicted the reader's next page.
var errLeftBehind = errors.New("the reader was left behind")

// next returns the next page, and whether it is the last one.
func (r *listReader) next(ctx context.Context) (page []byte, last bool, err error) {
	for r.own == nil {
		page, last, full, err := r.nextShared()
		switch {
		case errors.Is(err, errLeftBehind):
			if err := r.detach(ctx); err != nil {
				return nil, false, err
			}
		case full == nil:
			return page, last, err
		default:
			if err := r.await(ctx, full); err != nil {
				return nil, false, err
			}
		}
	}
	return r.own.produce()
}

// nextShared returns the next page of the shared listing. If the buffer has no room for that page,
// it returns a channel that is closed on the next eviction.
func (r *listReader) nextShared() (page []byte, last bool, full <-chan struct{}, err error) {
	l := r.list
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.at < l.first {
		return nil, false, nil, errLeftBehind
	}
	if r.at == l.first+len(l.pages) && !l.complete {
		if l.bytes >= listingBytes {
			return nil, false, l.dropped, nil
		}
		l.extend()
	}
	i := r.at - l.first
	if i >= len(l.pages) {
		return nil, false, nil, l.err
	}
	page, last = l.pages[i], l.complete && l.err == nil && i == len(l.pages)-1
	r.at++
	l.release()
	return page, last, nil, nil
}

// await waits until the listing evicts a page. After slowReaderTimeout, it evicts the oldest page
// itself, forcing the slowest reader to detach.
func (r *listReader) await(ctx context.Context, full <-chan struct{}) error {
	timeout := time.NewTimer(slowReaderTimeout)
	defer timeout.Stop()
	select {
	case <-full:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-timeout.C:
	}
	r.list.mu.Lock()
	defer r.list.mu.Unlock()
	if r.list.dropped == full && len(r.list.pages) > 0 {
		r.list.drop()
	}
	return nil
}

// detach switches r to a private listing and skips the pages that r has already read.
func (r *listReader) detach(ctx context.Context) error {
	r.own = r.list.restart()
	for range r.at {
		if _, _, err := r.own.produce(); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}
