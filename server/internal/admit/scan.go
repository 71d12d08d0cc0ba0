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
	// maxWaitingScans is the number of calls of one method that may wait. They count as requests in
	// flight, so they must stay far below that limit.
	maxWaitingScans = 512
	// MaxDownloads is the number of backups, and of debug bundles, that a member sends at a time. A
	// slow reader keeps its slot, so there are more slots than for other scans.
	MaxDownloads = 8
)

// MaxScans returns the number of calls of one method that run at a time. More calls than
// processors would take more memory, and would not end sooner.
func MaxScans() int { return max(2, runtime.GOMAXPROCS(0)) }

// ScanLimiter limits the calls that look at a large part of the state, such as all nodes or all
// regions. Each of them can take megabytes, although its request and its response are small. Each
// method has its own queue, so that many lists don't delay "metactl status".
type ScanLimiter struct {
	// queues has a *semaphore.Semaphore for each method.
	queues sync.Map
}

// Acquire waits until fewer than limit calls of the method run. It returns ErrOverloaded if too
// many others wait. Without an error, the caller must call release, and may do so more than once.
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
