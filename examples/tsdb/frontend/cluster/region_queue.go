package cluster

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// maxInFlightTime determines a region's in-flight byte limit: the measured throughput times
	// this duration. It matches the queueing delay above which datanodes reject writes.
	maxInFlightTime = 2 * time.Second
	// minInFlightBytes is the floor of the in-flight limit, divided among all active regions. The
	// floor prevents a downward spiral: a low limit shrinks the datanodes' group commits, which
	// lowers the measured throughput and so the limit.
	minInFlightBytes = 3 << 20
	// minWindowBytes is the floor of the congestion window, which limits in-flight bytes after a
	// datanode reports overload.
	minWindowBytes = 512 << 10
	// maxQueueTime determines how many bytes may wait in a region's queue: the estimated throughput
	// times this duration.
	maxQueueTime = 3 * time.Second
	// maxQueuedRowBytes limits the row data queued for one region, so that one region can't use the
	// whole memory budget. Small writes are exempt.
	maxQueuedRowBytes = 64 << 20
	// maxTicketBytes caps how much of one write counts in a queue, so that a huge write can't block
	// all others. smallTicketBytes is the size up to which a write counts as small.
	maxTicketBytes   = maxQueuedRowBytes / 2
	smallTicketBytes = 1 << 20
	// rateSampleInterval is the minimum interval over which a region's throughput is measured.
	rateSampleInterval = time.Second
	// initialBytesPerSecond is the throughput assumed before the first measurement, and
	// minBytesPerSecond is the floor of the estimate. Both are in bytes per second, and are divided
	// among all active regions.
	initialBytesPerSecond = 2 << 20
	minBytesPerSecond     = 256 << 10
	// smallRequestBytes is the largest request that may bypass the queue. bypassBudgetFraction is
	// the extra budget for such requests, as a fraction of the in-flight limit.
	smallRequestBytes    = 64 << 10
	bypassBudgetFraction = 0.125
	// maxRetryAfter is the longest retry delay for a refused write.
	maxRetryAfter = 30 * time.Second
)

// regionQueue throttles the writes to one region. A large write is split into requests, which enter
// the FIFO queue one at a time. So it is interleaved with other writes.
//
// A few small writes may bypass the queue, so that large writes don't starve them. admission.mu
// guards all fields.
type regionQueue struct {
	admission *admissionController
	region    metasrv.RegionID
	// writes counts the admitted writes, and rowBytes is the total size of their rows. A write
	// submits one request at a time, so backlogBytes counts only the largest request of each write.
	writes, rowBytes, backlogBytes int
	// inFlightBytes is the size of the regular requests being sent. bypassBytes is the size of the
	// small requests that bypassed the queue.
	inFlightBytes, bypassBytes int
	// waiting holds the blocked requests in FIFO order.
	waiting []*blockedRequest
	// window is the congestion window: an extra limit on in-flight bytes after the datanode
	// reported overload, or 0 for none. windowShrunkAt is when it was last lowered.
	window         int
	windowShrunkAt time.Time
	// rate is the measured throughput in bytes per second, or 0 if unknown. The next three fields
	// hold the measurement in progress: the bytes stored, and the start and end of the interval so
	// far.
	rate        float64
	sampleBytes int
	sampleStart time.Time
	sampleEnd   time.Time
	// lastRetryAt is the latest retry time assigned to a rejected write. It is used to stagger
	// retries.
	lastRetryAt time.Time
}

// blockedRequest is a request that is blocked by the in-flight limit.
type blockedRequest struct {
	bytes int
	// ready is closed when the request may be sent.
	ready chan struct{}
}

// estimatedRate returns the region's estimated write throughput, in bytes per second.
func (q *regionQueue) estimatedRate() float64 {
	regions := float64(max(1, len(q.admission.queues)))
	if q.rate == 0 {
		return initialBytesPerSecond / regions
	}
	return max(q.rate, minBytesPerSecond/regions)
}

// inFlightLimit returns the limit for the requests in progress, in bytes.
func (q *regionQueue) inFlightLimit() int {
	limit := max(minInFlightBytes/max(1, len(q.admission.queues)), int(q.rate*maxInFlightTime.Seconds()))
	if q.window > 0 {
		return min(limit, q.window)
	}
	return limit
}

// backlogLimit returns the backlog size, in bytes, above which the queue is full.
func (q *regionQueue) backlogLimit() float64 {
	return float64(q.inFlightLimit()) + q.estimatedRate()*maxQueueTime.Seconds()
}

// isFull reports whether the queue has no room for p.
func (q *regionQueue) isFull(p *admissionTicket) bool {
	return float64(q.backlogBytes) > q.backlogLimit() || p.rowBytes > smallTicketBytes && q.rowBytes+p.rowBytes > maxQueuedRowBytes
}

// canAdmit reports whether p can be admitted, either into the queue or by bypassing it.
func (q *regionQueue) canAdmit(p *admissionTicket) bool { return !q.isFull(p) || q.canBypass(p) }

// canBypass reports whether p is small enough to bypass the queue, and fits the remaining bypass
// budget.
func (q *regionQueue) canBypass(p *admissionTicket) bool {
	return p.requestBytes <= smallRequestBytes && float64(q.bypassBytes+p.requestBytes) <= bypassBudgetFraction*float64(q.inFlightLimit())
}

// mustWait reports whether a request has to wait before it is sent.
func (q *regionQueue) mustWait(bytes int) bool {
	return len(q.waiting) > 0 || q.inFlightBytes > 0 && q.inFlightBytes+bytes > q.inFlightLimit()
}

func (q *regionQueue) add(p *admissionTicket) {
	if float64(q.backlogBytes) < q.backlogLimit()/4 {
		q.lastRetryAt = time.Time{} // the queue has drained, so reset the retry schedule
	}
	p.bypassesQueue = q.canBypass(p) && (q.mustWait(p.requestBytes) || q.isFull(p))
	if p.bypassesQueue {
		q.bypassBytes += p.requestBytes
	} else {
		q.backlogBytes += p.requestBytes
	}
	q.writes++
	q.rowBytes += p.rowBytes
}

func (q *regionQueue) remove(p *admissionTicket) {
	if p.bypassesQueue {
		q.bypassBytes -= p.requestBytes
	} else {
		q.backlogBytes -= p.requestBytes
	}
	q.writes--
	q.rowBytes -= p.rowBytes
	if q.writes == 0 {
		delete(q.admission.queues, q.region)
	}
}

// wakeWaiters unblocks waiting requests in order, as far as the in-flight limit allows.
func (q *regionQueue) wakeWaiters() {
	for len(q.waiting) > 0 && (q.inFlightBytes == 0 || q.inFlightBytes+q.waiting[0].bytes <= q.inFlightLimit()) {
		next := q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
		q.inFlightBytes += next.bytes
		close(next.ready)
	}
}

// shrinkWindow shrinks the congestion window after the datanode reported overload, at most once per
// second.
func (q *regionQueue) shrinkWindow(now time.Time) {
	if now.Sub(q.windowShrunkAt) >= time.Second {
		q.window, q.windowShrunkAt = max(minWindowBytes, q.inFlightLimit()*3/4), now
	}
}

// recordAckedBytes adds acknowledged bytes to the throughput estimate, and grows the congestion
// window.
func (q *regionQueue) recordAckedBytes(bytes int, now time.Time) {
	if q.window > 0 {
		q.window += bytes / 16
	}
	q.sampleBytes, q.sampleEnd = q.sampleBytes+bytes, now
	took := now.Sub(q.sampleStart)
	if took < rateSampleInterval {
		return
	}
	rate := float64(q.sampleBytes) / took.Seconds()
	if q.rate > 0 {
		rate = (q.rate + rate) / 2
	}
	q.rate, q.sampleStart, q.sampleBytes = rate, now, 0
}

// excludeDowntime excludes the time since the last acknowledged request from the throughput
// measurement.
func (q *regionQueue) excludeDowntime(now time.Time) {
	q.sampleStart, q.sampleEnd = q.sampleStart.Add(now.Sub(q.sampleEnd)), now
}

// retryAfter returns the retry delay for the rejected write p. Each rejected write gets a later
// retry time than the previous one, spaced by the region's throughput. The spacing counts at most
// smallRequestBytes per write, because a large write is interleaved with other writes and doesn't
// block them.
func (q *regionQueue) retryAfter(p *admissionTicket, now time.Time) time.Duration {
	timeFor := func(bytes int) time.Duration {
		return time.Duration(float64(bytes) / q.estimatedRate() * float64(time.Second))
	}
	if q.lastRetryAt.Before(now) {
		q.lastRetryAt = now
	}
	q.lastRetryAt = q.lastRetryAt.Add(timeFor(min(p.requestBytes, smallRequestBytes)))
	if latest := now.Add(maxRetryAfter); q.lastRetryAt.After(latest) {
		q.lastRetryAt = latest
	}
	after := max(time.Second, q.lastRetryAt.Sub(now))
	if p.rowBytes > smallTicketBytes {
		after = max(after, timeFor(q.rowBytes+p.rowBytes-maxQueuedRowBytes))
	}
	return min(after, maxRetryAfter)
}
