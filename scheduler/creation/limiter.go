package creation

import (
	"sync"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
)

// Limits on pending table creations, which are neither committed nor aborted.
const (
	// The limit leaves ample headroom: a creation is committed within a second, so 1,000 busy
	// frontends have only a few thousand pending.
	maxPendingCreations     = 50_000
	maxPendingCreationBytes = 128 << 20
)

// limiter bounds the number and total size of pending table creations. Loop.Run periodically
// refreshes its totals from the state.
type limiter struct {
	mu sync.Mutex
	// counted is the total found by the last scan of the state. admitted is the total admitted
	// since that scan began.
	counted, admitted router.PendingCreationStats
}

// admit returns ErrTooManyCreations if another creation of size bytes would exceed the limits.
func (r *limiter) admit(size int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	tables, bytes := r.counted.Tables+r.admitted.Tables, r.counted.Bytes+r.admitted.Bytes
	if tables >= maxPendingCreations || bytes+size > maxPendingCreationBytes {
		return metasrv.ErrTooManyCreations.With("%d tables with %d KiB are being created, at most %d tables with %d KiB can be at once: "+
			"commit or abort them, else each ends at its creation timeout", tables, bytes>>10, maxPendingCreations, maxPendingCreationBytes>>10)
	}
	r.admitted.Tables++
	r.admitted.Bytes += size
	return nil
}

// beginRecount must be called before scanning the state for pending creations. It moves r.admitted
// into r.counted, so that these creations still count until finishRecount stores the scan's result.
func (r *limiter) beginRecount() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counted.Tables += r.admitted.Tables
	r.counted.Bytes += r.admitted.Bytes
	r.admitted = router.PendingCreationStats{}
}

// finishRecount stores the totals found by the scan that followed beginRecount.
func (r *limiter) finishRecount(counted router.PendingCreationStats) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counted = counted
}
