package cluster

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// inFlightTime limits a region's in-flight requests to the bytes that it can store in this
	// time. It matches the queueing delay above which datanodes reject writes.
	inFlightTime = 2 * time.Second
	// minInFlight is the floor of the in-flight limit, divided among all active regions. A lower
	// limit would shrink the datanodes' group commits. That would reduce the measured throughput,
	// and so lower the limit even further.
	minInFlight = 3 << 20
	// minWindow is the floor of the congestion window, which limits in-flight bytes after a
	// datanode reports overload.
	minWindow = 512 << 10
	// queueTime limits a region's waiting requests to the bytes that it can store in this time.
	queueTime = 3 * time.Second
	// maxQueuedRowBytes is the amount of row data queued for one region above which large writes
	// are rejected. It keeps one region from using the whole memory budget.
	maxQueuedRowBytes = writeMemory / 2
	// rateTime is the minimum interval over which a region's throughput is measured.
	rateTime = time.Second
	// initialRate is the throughput assumed before the first measurement, and minRate is the floor
	// of the estimate. Both are in bytes per second, and are divided among all active regions.
	initialRate = 2 << 20
	minRate     = 256 << 10
	// smallWrite is the largest request that may bypass the queue. smallShare is the extra budget
	// for such requests, as a fraction of the in-flight limit.
	smallWrite = 64 << 10
	smallShare = 0.125
	// maxRetryAfter is the longest retry delay for a refused write.
	maxRetryAfter = 30 * time.Second
)

// regionQueue throttles the writes to one region. A write submits one request at a time, and
// requests are sent in FIFO order. So a large write is interleaved with other writes.
//
// A few small writes may bypass the queue, so that large writes don't starve them. admission.mu
// guards all fields.
type regionQueue struct {
	admission *admission
	region    metasrv.RegionID
	// writes counts the admitted writes, and rowBytes is the total size of their rows. backlogBytes
	// is the sum of each write's largest request.
	writes, rows, backlog int
	// inFlightBytes is the size of the requests being sent, excluding the small requests that
	// bypassed the queue. bypassBytes counts those.
	inFlight, overtaking int
	// waiting holds the blocked requests in FIFO order.
	waiting []*waiter
	// window is the congestion window: an extra limit on in-flight bytes after the datanode
	// reported overload, or 0 for none. windowShrunkAt is when it was last lowered.
	window int
	shrunk time.Time
	// rate is the measured throughput in bytes per second, or 0 if unknown. The next three fields
	// hold the measurement in progress: the bytes stored, and the start and end of the interval so
	// far.
	rate     float64
	stored   int
	measured time.Time
	counted  time.Time
	// lastRetryAt is the latest retry time assigned to a rejected write. It is used to stagger
	// retries.
	lastRetryAt time.Time
}

// waiter is a request that is blocked by the in-flight limit.
type waiter struct {
	bytes int
	// ready is closed when the request may be sent.
	ready chan struct{}
}

// assumedRate returns the region's estimated write throughput, in bytes per second.
func (q *regionQueue) assumedRate() float64 {
	regions := float64(max(1, len(q.admission.queues)))
	if q.rate == 0 {
		return initialRate / regions
	}
	return max(q.rate, minRate/regions)
}

// inFlightLimit returns the limit for the requests in progress, in bytes.
func (q *regionQueue) inFlightLimit() int {
	limit := max(minInFlight/max(1, len(q.admission.queues)), int(q.rate*inFlightTime.Seconds()))
	if q.window > 0 {
		return min(limit, q.window)
	}
	return limit
}

// limit returns the backlog size, in bytes, above which the queue is full.
func (q *regionQueue) limit() float64 {
	return float64(q.inFlightLimit()) + q.assumedRate()*queueTime.Seconds()
}

// full reports whether the queue has no room for p.
func (q *regionQueue) full(p *ticket) bool {
	return float64(q.backlog) > q.limit() || p.rows > smallReserved && q.rows+p.rows > maxQueuedRowBytes
}

// accepts reports whether p can be admitted, either into the queue or by bypassing it.
func (q *regionQueue) accepts(p *ticket) bool { return !q.full(p) || q.mayOvertake(p) }

// mayOvertake reports whether p is small enough to bypass the queue, and fits the remaining bypass
// budget.
func (q *regionQueue) mayOvertake(p *ticket) bool {
	return p.request <= smallWrite && float64(q.overtaking+p.request) <= smallShare*float64(q.inFlightLimit())
}

// mustWait reports whether a request has to wait before it is sent.
func (q *regionQueue) mustWait(bytes int) bool {
	return len(q.waiting) > 0 || q.inFlight > 0 && q.inFlight+bytes > q.inFlightLimit()
}

func (q *regionQueue) add(p *ticket) {
	if float64(q.backlog) < q.limit()/4 {
		q.lastRetryAt = time.Time{} // the queue has drained, so reset the retry schedule
	}
	p.overtakes = q.mayOvertake(p) && (q.mustWait(p.request) || q.full(p))
	if p.overtakes {
		q.overtaking += p.request
	} else {
		q.backlog += p.request
	}
	q.writes++
	q.rows += p.rows
}

func (q *regionQueue) remove(p *ticket) {
	if p.overtakes {
		q.overtaking -= p.request
	} else {
		q.backlog -= p.request
	}
	q.writes--
	q.rows -= p.rows
	if q.writes == 0 {
		delete(q.admission.queues, q.region)
	}
}

// admit unblocks waiting requests in order, as far as the in-flight limit allows.
func (q *regionQueue) admit() {
	for len(q.waiting) > 0 && (q.inFlight == 0 || q.inFlight+q.waiting[0].bytes <= q.inFlightLimit()) {
		next := q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
		q.inFlight += next.bytes
		close(next.ready)
	}
}

// slowDown shrinks the congestion window after the datanode reported overload, at most once per
// second.
func (q *regionQueue) slowDown(now time.Time) {
	if now.Sub(q.shrunk) >= time.Second {
		q.window, q.shrunk = max(minWindow, q.inFlightLimit()*3/4), now
	}
}

// recordStored adds acknowledged bytes to the throughput estimate, and grows the congestion window.
func (q *regionQueue) recordStored(bytes int, now time.Time) {
	if q.window > 0 {
		q.window += bytes / 16
	}
	q.stored, q.counted = q.stored+bytes, now
	took := now.Sub(q.measured)
	if took < rateTime {
		return
	}
	rate := float64(q.stored) / took.Seconds()
	if q.rate > 0 {
		rate = (q.rate + rate) / 2
	}
	q.rate, q.measured, q.stored = rate, now, 0
}

// skip excludes the time since the last acknowledged request from the throughput measurement.
func (q *regionQueue) skip(now time.Time) {
	q.measured, q.counted = q.measured.Add(now.Sub(q.counted)), now
}

// retryAfter returns the retry delay for the rejected write p, staggering retries at the region's
// throughput. A large write postpones later retries only as much as a small one, because its
// requests are interleaved with theirs.
func (q *regionQueue) retryAfter(p *ticket, now time.Time) time.Duration {
	timeFor := func(bytes int) time.Duration {
		return time.Duration(float64(bytes) / q.assumedRate() * float64(time.Second))
	}
	if q.lastRetryAt.Before(now) {
		q.lastRetryAt = now
	}
	q.lastRetryAt = q.lastRetryAt.Add(timeFor(min(p.request, smallWrite)))
	if latest := now.Add(maxRetryAfter); q.lastRetryAt.After(latest) {
		q.lastRetryAt = latest
	}
	after := max(time.Second, q.lastRetryAt.Sub(now))
	if p.rows > smallReserved {
		after = max(after, timeFor(q.rows+p.rows-maxQueuedRowBytes))
	}
	return min(after, maxRetryAfter)
}
