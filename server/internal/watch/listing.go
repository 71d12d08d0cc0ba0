package watch

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// listingBytes limits the encoded pages that a list keeps for its readers.
	listingBytes = 16 << 20
	// slowReaderTimeout is how long a full list waits for its slowest reader.
	slowReaderTimeout = time.Second
)

// listing is the initial state of a topic as encoded pages, which several watches share. A page is
// made when the first reader asks for it, and kept until all readers have it.
//
// When the list keeps listingBytes, the fastest reader waits for the slowest one. If the slowest
// reader takes too long, its next page is dropped, and it continues with a list of its own.
type listing struct {
	revision uint64
	began    time.Time
	// restart begins the same list from its first page.
	restart func() *listing
	stop    func()

	mu      sync.Mutex
	readers map[*listReader]struct{}
	produce func() (page []byte, last bool, err error)
	pages   [][]byte
	// first is the number of the first kept page. bytes is the size of all kept pages.
	first, bytes int
	// complete is set when the last page is made, or when err has the reason why there are no more
	// pages.
	complete bool
	err      error
	// dropped is closed and replaced whenever a page is dropped.
	dropped chan struct{}
}

// join adds a reader. It returns false if the first page is already dropped.
func (l *listing) join(r *listReader) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.first > 0 {
		return false
	}
	l.readers[r] = struct{}{}
	return true
}

// drop drops the first kept page. l.mu is held.
func (l *listing) drop() {
	l.bytes -= len(l.pages[0])
	l.pages, l.first = l.pages[1:], l.first+1
	close(l.dropped)
	l.dropped = make(chan struct{})
}

// release drops pages that all readers have, until the list is no longer full. l.mu is held.
func (l *listing) release() {
	lowest := l.first + len(l.pages)
	for r := range l.readers {
		if r.at >= l.first { // other readers were left behind
			lowest = min(lowest, r.at)
		}
	}
	for l.bytes >= listingBytes && l.first < lowest {
		l.drop()
	}
}

// extend makes the next page. l.mu is held.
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
	// produce and restart hold the view in memory. restart is still needed if a reader was left
	// behind. After the last page, no more readers can be left behind.
	l.produce = nil
	for r := range l.readers {
		if r.at < l.first {
			return
		}
	}
	l.restart = nil
}

// listReader reads a list.
type listReader struct {
	lists *Listings
	list  *listing
	// at is the number of the next page to read. list.mu guards it.
	at int
	// own is the reader's own list, if the reader was left behind.
	own *listing
}

func (r *listReader) revision() uint64 { return r.list.revision }

// close ends the reading. Further calls have no effect.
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

// errLeftBehind means that the list has dropped the reader's next page.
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

// nextShared returns the next page of the shared list. If the list is full, it returns a channel
// that is closed when a page is dropped.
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

// await waits until the list drops a page. After slowReaderTimeout it drops the first page itself,
// which leaves the slowest reader behind.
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

// detach begins the reader's own list, and skips the pages that the reader has already.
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
