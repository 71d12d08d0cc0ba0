package replicated

import (
	"cmp"
	"context"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/internal/transfer"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// slowQueryTime is the threshold for a slow query. It is well below followerTimeout, so that the
// client learns of the query in time.
const slowQueryTime = 400 * time.Millisecond

// queryGate is a readers-writer lock between the queries and the changes of one state. It is fair,
// and its waiters can give up.
type queryGate struct {
	// all has the slow queries of the whole datanode.
	all *slowQueries
	// closed is canceled when the state is closed, which cancels its queries.
	closed context.Context
	// slots is nil if queries may run beside changes.
	slots *semaphore.Weighted
	// hasUnapplied reports whether the state lacks stored writes.
	hasUnapplied func() bool
	// waiting counts the changes that wait for the lock.
	waiting atomic.Int32
	// slow counts the slow queries of this state.
	slow atomic.Int32
}

func newQuerySlots(isConcurrent bool) *semaphore.Weighted {
	if isConcurrent {
		return nil
	}
	return semaphore.NewWeighted(math.MaxInt32)
}

// tryLock locks queries out, unless one runs or waits.
func (g *queryGate) tryLock() bool { return g.slots == nil || g.slots.TryAcquire(math.MaxInt32) }

// lock waits for the earlier queries, and locks later ones out.
func (g *queryGate) lock(ctx context.Context) error {
	if g.tryLock() {
		return nil
	}
	g.waiting.Add(1)
	defer g.waiting.Add(-1)
	return g.slots.Acquire(ctx, math.MaxInt32)
}

func (g *queryGate) unlock() {
	if g.slots != nil {
		g.slots.Release(math.MaxInt32)
	}
}

// isHeldBySlowQuery reports whether a change would have to wait for a slow query.
func (g *queryGate) isHeldBySlowQuery() bool { return g.slots != nil && g.slow.Load() > 0 }

// mergeCancel returns a context with the values of parent, which is canceled with parent or other.
func mergeCancel(parent, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	stop := context.AfterFunc(other, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// run calls query for a request. It returns an error if the caller has gone or the state was closed
// before the end. The query's own result doesn't count then, because it may have been interrupted.
func (g *queryGate) run(caller context.Context, request *datanodepb.ReadRequest, query func(context.Context)) error {
	if err := g.all.admit(g, request.GetKey()); err != nil {
		return err
	}
	ctx, cancel := mergeCancel(caller, g.closed)
	defer cancel()
	if g.slots != nil {
		if g.slots.Acquire(ctx, 1) != nil {
			return g.interruption(caller)
		}
		defer g.slots.Release(1)
	}
	q := &runningQuery{gate: g, request: request, began: time.Now(), caller: caller}
	end := whenSlow(func() {
		g.all.add(q)
		if request.GetAwaitsSlowQuery() {
			transfer.ReportWorking(caller)
		}
	})
	query(ctx)
	if wasSlow := end(); wasSlow {
		g.all.remove(q)
	}
	return g.interruption(caller)
}

// whenSlow calls f after slowQueryTime, unless end is called before. end waits for f, because gRPC
// fails a call whose header and response are sent at the same time.
func whenSlow(f func()) (end func() (wasSlow bool)) {
	done := make(chan struct{})
	timer := time.AfterFunc(slowQueryTime, func() {
		defer close(done)
		f()
	})
	return func() bool {
		if timer.Stop() {
			return false
		}
		<-done
		return true
	}
}

func (g *queryGate) interruption(caller context.Context) error {
	if g.closed.Err() == nil {
		return caller.Err()
	}
	return cmp.Or(caller.Err(), error(metasrv.ErrNotReady.With("the query was interrupted: %q", context.Cause(g.closed))))
}
