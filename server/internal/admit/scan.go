package admit

import (
	"context"
	"errors"
	"runtime"
	"sync"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/semaphore"
)

const (
	// maxWaitingScans is the maximum number of queued scans per method. Queued scans count as
	// in-flight requests, so keep this value far below the in-flight limit.
	maxWaitingScans = 512
	// MaxConcurrentDownloads limits concurrent snapshot downloads and, separately, debug bundle
	// downloads. It is generous because a slow client occupies its slot for a long time.
	MaxConcurrentDownloads = 8
)

// MaxConcurrentScans returns the maximum number of concurrent scans per method. Running more scans
// than CPUs would use more memory without improving throughput.
func MaxConcurrentScans() int { return max(2, runtime.GOMAXPROCS(0)) }

// ScanLimiter limits the concurrency of scans: calls that read a large part of the state, such as
// all regions. A scan can allocate megabytes even if its response is small. Each method has its own
// queue, so that list calls can't delay "metactl status".
type ScanLimiter struct {
	// queues maps each method name to its *semaphore.Semaphore.
	queues sync.Map
}

// Acquire blocks until fewer than limit calls of method are running. It returns ErrOverloaded if
// the queue is full. On success, the caller must call release, which is idempotent.
func (s *ScanLimiter) Acquire(ctx context.Context, method string, limit int) (release func(), err error) {
	known, ok := s.queues.Load(method)
	if !ok {
		known, _ = s.queues.LoadOrStore(method, semaphore.New(semaphore.Limits{Capacity: int64(limit), MaxWaiting: maxWaitingScans}))
	}
	q := known.(*semaphore.Semaphore)
	switch err := q.Acquire(ctx, 1); {
	case errors.Is(err, semaphore.ErrBusy):
		return nil, metasrv.ErrOverloaded.With("%d other calls of this method wait already: try again later", maxWaitingScans)
	case err != nil:
		return nil, err
	}
	return sync.OnceFunc(func() { q.Release(1) }), nil
}
