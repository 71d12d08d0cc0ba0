package replicated

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// A query that delays writes is reported to metasrv after queryReportTime.
	queryReportTime = 2 * time.Second
	// maxReportedQueries is the number of faults that metasrv reads.
	maxReportedQueries = 64
	// A query is abandoned once it has had no caller for retryGap, which outlasts the pause between
	// two attempts of a client.
	retryGap = 750 * time.Millisecond
	// These bound the goroutines of a program that ignores their contexts. See admit.
	maxAbandonedQueries, maxAbandonedOfAllKeys = 1024, 4096
)

// runningQuery is a call of Query.
type runningQuery struct {
	gate    *queryGate
	request *datanodepb.ReadRequest
	began   time.Time

	// slowQueries.mu guards the fields below. caller belongs to the request, or to its last retry.
	caller context.Context
	// goneAt is when report first saw that caller was canceled, or zero.
	goneAt time.Time
}

// slowQueries has the slow queries of a datanode. The zero value is ready for use.
type slowQueries struct {
	// count is len(running).
	count atomic.Int64

	mu      sync.Mutex
	running map[*runningQuery]struct{}
}

func (s *slowQueries) add(q *runningQuery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		s.running = map[*runningQuery]struct{}{}
	}
	s.running[q] = struct{}{}
	s.count.Add(1)
	q.gate.slow.Add(1)
}

func (s *slowQueries) remove(q *runningQuery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, q)
	s.count.Add(-1)
	q.gate.slow.Add(-1)
}

// admit refuses a query while the node runs too many whose callers have gone: first for the keys
// that have one of them, and then for all regions with slow queries.
func (s *slowQueries) admit(g *queryGate, key []byte) error {
	if g.slow.Load() == 0 || s.count.Load() < maxAbandonedQueries {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	abandoned := 0
	limit := maxAbandonedOfAllKeys
	for q := range s.running {
		if q.caller.Err() == nil {
			continue
		}
		abandoned++
		if q.gate == g && bytes.Equal(q.request.GetKey(), key) {
			limit = maxAbandonedQueries
		}
	}
	if abandoned < limit {
		return nil
	}
	return metasrv.ErrNotReady.With("the datanode runs %d queries whose callers have gone, and takes none for key %.60q", abandoned, key)
}

// noteRetry makes a request the caller of its earlier attempts. A client of release 0.4.0 cancels a
// slow read, and sends it again.
func (s *slowQueries) noteRetry(caller context.Context, retry *datanodepb.ReadRequest) {
	if retry.GetAwaitsSlowQuery() || s.count.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for q := range s.running {
		first := q.request
		isSameRead := bytes.Equal(first.GetKey(), retry.GetKey()) && bytes.Equal(first.GetQuery(), retry.GetQuery())
		if isSameRead && first.GetRoute().GetRegionId() == retry.GetRoute().GetRegionId() && !first.GetAwaitsSlowQuery() {
			q.caller = caller
			q.goneAt = time.Time{}
		}
	}
}

// report returns a fault for each replica whose writes wait for a query. It runs for each
// heartbeat.
func (s *slowQueries) report() []*metasrvpb.StorageFault {
	s.mu.Lock()
	defer s.mu.Unlock()
	worst := map[*queryGate]*metasrvpb.StorageFault{}
	for q := range s.running {
		kind := metasrvpb.StorageFault_KIND_SLOW_QUERY
		if q.checkAbandoned() {
			kind = metasrvpb.StorageFault_KIND_ABANDONED_QUERY
		}
		if !q.gate.isHeldBySlowQuery() || time.Since(q.began) < queryReportTime || !q.gate.hasUnapplied() {
			continue
		}
		if fault := q.fault(kind); worst[q.gate] == nil || worstFirst(fault, worst[q.gate]) < 0 {
			worst[q.gate] = fault
		}
	}
	return slices.SortedFunc(maps.Values(worst), worstFirst)[:min(len(worst), maxReportedQueries)]
}

// checkAbandoned notes when the caller has gone, and reports whether no retry has followed.
func (q *runningQuery) checkAbandoned() bool {
	if q.caller.Err() == nil {
		return false
	}
	q.goneAt = cmp.Or(q.goneAt, time.Now())
	return time.Since(q.goneAt) >= retryGap
}

func (q *runningQuery) fault(kind metasrvpb.StorageFault_Kind) *metasrvpb.StorageFault {
	route := q.request.GetRoute()
	return &metasrvpb.StorageFault{
		Kind: kind, RegionId: route.GetRegionId(), ReplicaId: route.GetReplicaId(),
		DurationMs: uint64(time.Since(q.began).Milliseconds()), Error: fmt.Sprintf("a query for key %.60q", q.request.GetKey()),
	}
}

// worstFirst puts abandoned queries first, and then the longest ones.
func worstFirst(a, b *metasrvpb.StorageFault) int {
	return cmp.Or(cmp.Compare(b.GetKind(), a.GetKind()), cmp.Compare(b.GetDurationMs(), a.GetDurationMs()))
}

// awaitUnlessStuck returns the result of a step of the datanode's stop. Once limit is done, it
// gives up on a step that may be waiting for a query which ignores its context.
func (p *process) awaitUnlessStuck(limit context.Context, step func() error) error {
	result := make(chan error, 1)
	go func() { result <- step() }()
	select {
	case err := <-result:
		return err
	case <-limit.Done():
	}
	for {
		select {
		case err := <-result:
			return err
		case <-time.After(abortTime):
		}
		if count := p.queries.count.Load(); count > 0 {
			p.logger.Warn("the stop doesn't wait for queries that ignore their contexts", "queries", count)
			return nil
		}
	}
}
