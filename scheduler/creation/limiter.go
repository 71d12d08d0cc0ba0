package creation

import (
	"sync"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
)

// Limits for the creations that are neither committed nor aborted.
const (
	// A frontend commits a table within a second. So 1,000 frontends that always create tables have
	// a few thousand unfinished creations.
	maxCreations     = 50_000
	maxCreationBytes = 128 << 20
)

// limiter limits the unfinished creations. The loop counts them in the state from time to time.
type limiter struct {
	mu sync.Mutex
	// counted is the result of the latest count. admitted has the creations that were admitted
	// since the latest count began.
	counted, admitted router.Unfinished
}

// admit returns ErrTooManyCreations if another creation of size bytes would exceed the limits.
func (r *limiter) admit(size int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	tables, bytes := r.counted.Tables+r.admitted.Tables, r.counted.Bytes+r.admitted.Bytes
	if tables >= maxCreations || bytes+size > maxCreationBytes {
		return metasrv.ErrTooManyCreations.With("%d tables with %d KiB are being created, at most %d tables with %d KiB can be at once: "+
			"commit or abort them, else each ends at its creation timeout", tables, bytes>>10, maxCreations, maxCreationBytes>>10)
	}
	r.admitted.Tables++
	r.admitted.Bytes += size
	return nil
}

// beginCount must be called before the creations in the state are counted. It adds the creations
// that were admitted before to the previous result, which applies until the count ends.
func (r *limiter) beginCount() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counted.Tables += r.admitted.Tables
	r.counted.Bytes += r.admitted.Bytes
	r.admitted = router.Unfinished{}
}

// endCount sets the result of the count that began with the latest call of beginCount.
func (r *limiter) endCount(counted router.Unfinished) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counted = counted
}
