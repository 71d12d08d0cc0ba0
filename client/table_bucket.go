package client

import (
	"math"
	"sync"
	"time"

	"golang.org/x/time/rate"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// minRetryAfter keeps clients from retrying in a busy loop.
	minRetryAfter = 10 * time.Millisecond
	// shareDelay is about how long a node waits for a larger share.
	shareDelay = time.Second
)

// tableBucket is the token bucket for the reads or the writes of one table. It admits a request of
// any size while it has tokens, and then goes into debt. So the cost of a request may be charged
// afterwards, and may exceed the burst. A nil tableBucket has no limit.
type tableBucket struct {
	option string

	mu         sync.Mutex
	tokens     *rate.Limiter
	tableLimit uint64
	// These fields count since the last report. unsized counts the refusals of unknown cost.
	admitted, servedUnits, refused, refusedUnits, unsized uint64
	// meanUnits is the last known cost of a request.
	meanUnits float64
}

// withShare returns the bucket for share. That is b with its tokens or debt, unless either is nil.
func (b *tableBucket) withShare(option string, share *metasrvpb.LimitShare) *tableBucket {
	if share == nil {
		return nil
	}
	perSecond, burst := rate.Limit(share.UnitsPerSecond), int(min(share.BurstUnits, math.MaxInt32))
	if b == nil {
		return &tableBucket{option: option, tokens: rate.NewLimiter(perSecond, burst), tableLimit: share.TableUnitsPerSecond, meanUnits: 1}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tokens.SetLimit(perSecond)
	b.tokens.SetBurst(burst)
	b.tableLimit = share.TableUnitsPerSecond
	return b
}

// admit charges units, or returns a ThrottledError. units is 0 if the cost is not known yet.
func (b *tableBucket) admit(units uint64) error {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	debt := -b.tokens.Tokens()
	if debt < 0 {
		b.admitted++
		b.take(units)
		return nil
	}
	b.refused++
	b.refusedUnits += units
	if units == 0 {
		b.unsized++
	}
	seconds := debt / float64(b.tokens.Limit())
	if seconds > shareDelay.Seconds() {
		// The debt counts as demand, so the share may grow to the table's limit meanwhile.
		seconds = shareDelay.Seconds() + debt/float64(b.tableLimit)
	}
	wait := time.Duration(seconds*1000+1) * time.Millisecond
	return &ThrottledError{Option: b.option, Limit: b.tableLimit, RetryAfter: max(wait, minRetryAfter)}
}

func (b *tableBucket) countUnsent(requests uint32) {
	if b == nil || requests == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refused += uint64(requests)
	b.unsized += uint64(requests)
}

// charge adds to the cost of an admitted request.
func (b *tableBucket) charge(units uint64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.take(units)
}

// take removes tokens. A rate.Limiter reserves at most its burst, so take raises it for an instant.
func (b *tableBucket) take(units uint64) {
	now, burst, n := time.Now(), b.tokens.Burst(), int(min(units, math.MaxInt32))
	if n > burst {
		b.tokens.SetBurstAt(now, n)
		defer b.tokens.SetBurstAt(now, burst)
	}
	b.tokens.ReserveN(now, n)
	b.servedUnits += units
}

// drainDemand returns and resets the counts. It returns nil if there is no demand.
func (b *tableBucket) drainDemand() *metasrvpb.Demand {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	debt := uint64(max(0, -b.tokens.Tokens()))
	if b.servedUnits+b.refused+debt == 0 {
		return nil
	}
	if b.admitted > 0 {
		b.meanUnits = max(1, float64(b.servedUnits)/float64(b.admitted))
	}
	demand := &metasrvpb.Demand{
		ServedUnits: b.servedUnits, RefusedUnits: b.refusedUnits + uint64(float64(b.unsized)*b.meanUnits), RefusedRequests: b.refused, DebtUnits: debt,
	}
	b.admitted, b.servedUnits = 0, 0
	b.refused, b.refusedUnits, b.unsized = 0, 0, 0
	return demand
}
