package cluster

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// inFlightTime limits the requests in progress at a region, by the time that the region takes
	// to store them. Datanodes refuse writes that would wait longer than that in their queue.
	inFlightTime = 2 * time.Second
	// minInFlight is the lowest limit for the requests in progress, in bytes. The regions with
	// writes share it. With a lower limit, datanodes would store small groups, which takes hardly
	// less time. The measured rate would fall, and so would the limit.
	minInFlight = 3 << 20
	// minWindow is the lowest limit for the requests in progress while the datanode refuses some,
	// in bytes.
	minWindow = 512 << 10
	// queueTime limits the requests that wait behind those in progress, by the time that the region
	// takes to store them.
	queueTime = 3 * time.Second
	// maxQueuedRowBytes limits the rows of the large writes in the queue, in bytes. Most of these
	// rows wait in memory to be sent. So one region can't occupy the memory for writes alone.
	maxQueuedRowBytes = writeMemory / 2
	// rateTime is the minimum length of one measurement of the rate.
	rateTime = time.Second
	// initialRate is the assumed rate before the first measurement. minRate is the lowest assumed
	// rate. Both are in bytes per second, and for all regions with writes together.
	initialRate = 2 << 20
	minRate     = 256 << 10
	// smallWrite is the maximum size of a request that may overtake others, in bytes. smallShare is
	// the extra budget for overtaking requests, as a fraction of the limit for all requests.
	smallWrite = 64 << 10
	smallShare = 0.125
	// maxRetryAfter is the longest retry delay for a refused write.
	maxRetryAfter = 30 * time.Second
)

// regionQueue limits the writes to one region. Each write has one request at a time in progress or
// waiting. Requests wait in the order of their arrival, so a large write of many requests is
// interleaved with the others.
//
// A few small writes may overtake the queue. Otherwise, all small writes would be refused while
// large writes wait. admission.mu guards the fields.
type regionQueue struct {
	admission *admission
	region    metasrv.RegionID
	// writes is the number of tickets. rows is the total size of the rows of these writes, and
	// backlog the total size of their largest requests, in bytes.
	writes, rows, backlog int
	// inFlight is the size of the requests in progress, in bytes. overtaking is the size of the
	// small requests that overtook the queue. inFlight doesn't include them.
	inFlight, overtaking int
	// waiting has the requests that wait to be sent.
	waiting []*waiter
	// window limits the requests in progress after the datanode has refused one. 0 means no such
	// limit. shrunk is when window was last lowered.
	window int
	shrunk time.Time
	// rate is the measured rate in bytes per second, or 0 before the first measurement. measured is
	// the start of the current measurement, and stored counts the bytes since then. counted is the
	// end of the time that counts for the measurement so far.
	rate     float64
	stored   int
	measured time.Time
	counted  time.Time
	// lastRetryAt is the latest time at which a refused write was told to retry.
	lastRetryAt time.Time
}

// waiter is a request that waits until it may be sent.
type waiter struct {
	bytes int
	// ready is closed when the request may be sent.
	ready chan struct{}
}

// assumedRate returns the rate of the region, in bytes per second.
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

// limit returns the limit for backlog, in bytes.
func (q *regionQueue) limit() float64 {
	return float64(q.inFlightLimit()) + q.assumedRate()*queueTime.Seconds()
}

// full reports whether the queue is too full for the write.
func (q *regionQueue) full(p *ticket) bool {
	return float64(q.backlog) > q.limit() || p.rows > smallReserved && q.rows+p.rows > maxQueuedRowBytes
}

// accepts reports whether the write may enter the queue.
func (q *regionQueue) accepts(p *ticket) bool { return !q.full(p) || q.mayOvertake(p) }

// mayOvertake reports whether the write is small and fits into the budget for overtaking requests.
func (q *regionQueue) mayOvertake(p *ticket) bool {
	return p.request <= smallWrite && float64(q.overtaking+p.request) <= smallShare*float64(q.inFlightLimit())
}

// mustWait reports whether a request has to wait before it is sent.
func (q *regionQueue) mustWait(bytes int) bool {
	return len(q.waiting) > 0 || q.inFlight > 0 && q.inFlight+bytes > q.inFlightLimit()
}

func (q *regionQueue) add(p *ticket) {
	if float64(q.backlog) < q.limit()/4 {
		q.lastRetryAt = time.Time{} // the refused writes have not come back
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

// admit lets waiting requests begin while the in-flight limit allows it.
func (q *regionQueue) admit() {
	for len(q.waiting) > 0 && (q.inFlight == 0 || q.inFlight+q.waiting[0].bytes <= q.inFlightLimit()) {
		next := q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
		q.inFlight += next.bytes
		close(next.ready)
	}
}

// slowDown lowers the limit after the datanode has refused a request because of overload. It lowers
// the limit at most once per second.
func (q *regionQueue) slowDown(now time.Time) {
	if now.Sub(q.shrunk) >= time.Second {
		q.window, q.shrunk = max(minWindow, q.inFlightLimit()*3/4), now
	}
}

// recordStored counts stored bytes to measure the rate.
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

// skip removes the time since counted from the measurement of the rate.
func (q *regionQueue) skip(now time.Time) {
	q.measured, q.counted = q.measured.Add(now.Sub(q.counted)), now
}

// retryAfter returns the retry delay for a refused write. Refused writes get different times, at
// which the region has capacity for them. For the delays of others, a large write counts as a small
// one, because its requests are interleaved with others.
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
