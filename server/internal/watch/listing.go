package watch

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// maxListingBufferBytes limits the total size of the pages that a shared listing buffers.
	maxListingBufferBytes = 16 << 20
	// slowReaderTimeout is how long a listing with a full buffer waits for its slowest reader.
	slowReaderTimeout = time.Second
)

// sharedListing is the initial state of a watch topic, as encoded pages that several watches share.
// Pages are produced on demand and buffered for the other readers.
//
// When the buffer reaches maxListingBufferBytes, the fastest reader waits for the slowest. After a
// timeout, the oldest page is dropped, and the slow reader continues with a private listing.
type sharedListing struct {
	revision  uint64
	createdAt time.Time
	// restart creates a new listing of the same view, starting at the first page.
	restart func() *sharedListing
	stop    func()

	mu      sync.Mutex
	readers map[*listingReader]struct{}
	produce func() (page []byte, last bool, err error)
	pages   [][]byte
	// firstPage is the page number of pages[0]. bytes is the total size of pages.
	firstPage, bytes int
	// complete is set once the last page is produced, or production has failed with err.
	complete bool
	err      error
	// dropped is closed and replaced whenever a page is dropped.
	dropped chan struct{}
}

// addReader adds r as a reader. It returns false if page 0 has already been dropped.
func (l *sharedListing) addReader(r *listingReader) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.firstPage > 0 {
		return false
	}
	l.readers[r] = struct{}{}
	return true
}

// evictOldestPage evicts the oldest buffered page. The caller must hold l.mu.
func (l *sharedListing) evictOldestPage() {
	l.bytes -= len(l.pages[0])
	l.pages, l.firstPage = l.pages[1:], l.firstPage+1
	close(l.dropped)
	l.dropped = make(chan struct{})
}

// evictConsumedPages evicts pages that all readers have consumed, until the buffer is below its
// limit. The caller must hold l.mu.
func (l *sharedListing) evictConsumedPages() {
	lowest := l.firstPage + len(l.pages)
	for r := range l.readers {
		if r.nextPage >= l.firstPage { // skip readers whose next page was already evicted
			lowest = min(lowest, r.nextPage)
		}
	}
	for l.bytes >= maxListingBufferBytes && l.firstPage < lowest {
		l.evictOldestPage()
	}
}

// produceNextPage produces the next page and buffers it. The caller must hold l.mu.
func (l *sharedListing) produceNextPage() {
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
	// The listing is complete, so clear the produce and restart callbacks, which pin the view in
	// memory. Keep restart only if a reader still needs an evicted page. From here on, pages are
	// evicted only after all readers have consumed them.
	l.produce = nil
	for r := range l.readers {
		if r.nextPage < l.firstPage {
			return
		}
	}
	l.restart = nil
}

// listingReader is one watch's cursor into a shared listing.
type listingReader struct {
	lists *SharedListingCache
	list  *sharedListing
	// nextPage is the number of the next page to read. list.mu guards it.
	nextPage int
	// privateListing is the private listing used after this reader fell too far behind, or nil.
	privateListing *sharedListing
}

func (r *listingReader) revision() uint64 { return r.list.revision }

// close unregisters the reader. It is idempotent.
func (r *listingReader) close() {
	if r.privateListing != nil {
		r.privateListing.stop()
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
		l.evictConsumedPages()
		return
	}
	l.stop()
	if r.lists.current == l {
		r.lists.current = nil
	}
}

// errPageEvicted means that the shared listing has already evicted the reader's next page.
var errPageEvicted = errors.New("the reader was left behind")

// next returns the next page, and whether it is the last one.
func (r *listingReader) next(ctx context.Context) (page []byte, last bool, err error) {
	for r.privateListing == nil {
		page, last, full, err := r.nextSharedPage()
		switch {
		case errors.Is(err, errPageEvicted):
			if err := r.switchToPrivateListing(ctx); err != nil {
				return nil, false, err
			}
		case full == nil:
			return page, last, err
		default:
			if err := r.awaitEviction(ctx, full); err != nil {
				return nil, false, err
			}
		}
	}
	return r.privateListing.produce()
}

// nextSharedPage returns the next page of the shared listing. If the buffer has no room for that
// page, it returns a channel that is closed on the next eviction.
func (r *listingReader) nextSharedPage() (page []byte, last bool, full <-chan struct{}, err error) {
	l := r.list
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.nextPage < l.firstPage {
		return nil, false, nil, errPageEvicted
	}
	if r.nextPage == l.firstPage+len(l.pages) && !l.complete {
		if l.bytes >= maxListingBufferBytes {
			return nil, false, l.dropped, nil
		}
		l.produceNextPage()
	}
	i := r.nextPage - l.firstPage
	if i >= len(l.pages) {
		return nil, false, nil, l.err
	}
	page, last = l.pages[i], l.complete && l.err == nil && i == len(l.pages)-1
	r.nextPage++
	l.evictConsumedPages()
	return page, last, nil, nil
}

// awaitEviction waits until the listing evicts a page. After slowReaderTimeout, it evicts the
// oldest page itself, forcing the slowest reader to detach.
func (r *listingReader) awaitEviction(ctx context.Context, full <-chan struct{}) error {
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
		r.list.evictOldestPage()
	}
	return nil
}

// switchToPrivateListing switches r to a private listing and skips the pages that r has already
// read.
func (r *listingReader) switchToPrivateListing(ctx context.Context) error {
	r.privateListing = r.list.restart()
	for range r.nextPage {
		if _, _, err := r.privateListing.produce(); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}
