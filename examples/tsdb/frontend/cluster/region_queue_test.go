package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
)

// enterOne takes a ticket for a write to one region.
func enterOne(t *testing.T, a *admissionController, region metasrv.RegionID, bytes int) *admissionTicket {
	t.Helper()
	tickets, err := a.admit(regionWriteSize{region, bytes})
	if err != nil {
		t.Fatal(err)
	}
	return tickets[0]
}

// TestRefusalsSlowDown checks that the limit for requests falls while a datanode refuses some. It
// must rise again when the datanode accepts them.
func TestRefusalsSlowDown(t *testing.T) {
	var a admissionController
	q := enterOne(t, &a, 1, 1).queue
	now, full := time.Now(), q.inFlightLimit()
	q.shrinkWindow(now)
	slower := q.inFlightLimit()
	if slower >= full {
		t.Errorf("%d bytes may be under way after a refusal, %d before", slower, full)
	}
	q.shrinkWindow(now)
	if q.inFlightLimit() != slower {
		t.Error("refusals at the same time count more than once")
	}
	for i := range 100 {
		q.shrinkWindow(now.Add(time.Duration(i) * time.Second))
	}
	if q.inFlightLimit() != minWindowBytes {
		t.Errorf("%d bytes may be under way after many refusals, want %d", q.inFlightLimit(), minWindowBytes)
	}
	for range 100 {
		q.recordAckedBytes(1<<20, now)
	}
	if q.inFlightLimit() != full {
		t.Errorf("%d bytes may be under way after many writes, want %d", q.inFlightLimit(), full)
	}
}

// TestLargeWritesTakeTurns checks that each of several large writes makes progress, while only a
// part of their requests is in progress. The measured rate must be the rate of the region.
func TestLargeWritesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes, requests, perSecond = 2, 30, 4 << 20
		var a admissionController
		disk := make(chan struct{}, 1) // the region stores one request at a time
		ended := make(chan int, writes*requests)
		for i := range writes {
			p := enterOne(t, &a, 1, requests*sparse.BatchBytes)
			go func() {
				defer p.release()
				for range requests {
					if err := p.beginRequest(t.Context()); err != nil {
						t.Error(err)
						return
					}
					disk <- struct{}{}
					time.Sleep(sparse.BatchBytes * time.Second / perSecond)
					<-disk
					p.endRequest(sparse.BatchBytes)
					ended <- i
				}
			}()
		}
		count := [writes]int{}
		for range writes * requests / 2 {
			count[<-ended]++
		}
		for i, n := range count {
			if n < requests/2-2 || n > requests/2+2 {
				t.Errorf("write %d has ended %d requests when half of all have ended, want %d", i, n, requests/2)
			}
		}
		a.mu.Lock()
		if q := a.queues[1]; q.rate < perSecond*0.8 || q.rate > perSecond*1.3 {
			t.Errorf("the region is taken to store %.0f bytes a second, and stores %d", q.rate, perSecond)
		}
		a.mu.Unlock()
		for range writes * requests / 2 {
			<-ended
		}
		synctest.Wait()
		if len(a.queues) != 0 {
			t.Errorf("%d regions have a queue after all writes", len(a.queues))
		}
	})
}

// TestSmallWritesOvertakeLargeOnes checks that a small write doesn't wait for large writes, unless
// there are many small writes.
func TestSmallWritesOvertakeLargeOnes(t *testing.T) {
	var a admissionController
	const large, small = 1 << 20, 1 << 10
	for {
		tickets, err := a.admit(regionWriteSize{1, large})
		if err != nil {
			break
		}
		if p := tickets[0]; !p.queue.mustWait(p.requestBytes) {
			if err := p.beginRequest(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	var admitted []*admissionTicket
	for {
		tickets, err := a.admit(regionWriteSize{1, small})
		if err != nil {
			break
		}
		if err := tickets[0].beginRequest(t.Context()); err != nil {
			t.Fatal(err)
		}
		admitted = append(admitted, tickets[0])
	}
	if n := len(admitted); n < 100 || n > 1000 {
		t.Errorf("%d small writes were admitted beside large ones", n)
	}
	for _, p := range admitted {
		p.endRequest(small)
		p.release()
	}
	if n := a.queues[1].bypassBytes; n != 0 {
		t.Errorf("%d bytes are under way after all small writes have ended", n)
	}
}

// TestManyRegionsShareTheLimits checks that writes to many regions are refused too when all regions
// together get too much.
func TestManyRegionsShareTheLimits(t *testing.T) {
	var a admissionController
	const regions, each = 500, 1000
	demands := make([]regionWriteSize, regions)
	for i := range demands {
		demands[i] = regionWriteSize{metasrv.RegionID(i), each}
	}
	writes := 0
	for ; writes < 1000; writes++ {
		if _, err := a.admit(demands...); err != nil {
			break
		}
	}
	if total := writes * regions * each; total < minInFlightBytes || total > 16<<20 {
		t.Errorf("writes of %d bytes were accepted, in %d writes", total, writes)
	}
}

// TestGivingUpFreesThePlace checks that a write that gives up while it waits leaves no trace.
func TestGivingUpFreesThePlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a admissionController
		first := enterOne(t, &a, 1, minInFlightBytes)
		if err := first.beginRequest(t.Context()); err != nil {
			t.Fatal(err)
		}
		second := enterOne(t, &a, 1, minInFlightBytes)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := second.beginRequest(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("waiting until the end of the context: %v", err)
		}
		second.release()
		first.endRequest(0)
		if q := first.queue; q.inFlightBytes != 0 || len(q.waiting) != 0 || q.writes != 1 {
			t.Errorf("%d bytes are under way, %d requests wait, %d writes have a place", q.inFlightBytes, len(q.waiting), q.writes)
		}
		first.release()
	})
}

// TestRetryDelayFollowsTheRegion checks that refused large writes hardly raise the retry delays of
// the writes that are refused after them. The writes to other regions must not be refused.
func TestRetryDelayFollowsTheRegion(t *testing.T) {
	var a admissionController
	refused := func(bytes int) time.Duration {
		t.Helper()
		for {
			_, err := a.admit(regionWriteSize{1, bytes})
			if refusal, ok := errors.AsType[*OverloadedError](err); ok {
				return refusal.RetryAfter
			}
		}
	}
	before := refused(1 << 20)
	for range 10 {
		refused(32 << 20)
	}
	if after := refused(100 << 10); after > before+2*time.Second {
		t.Errorf("after refused writes of 32 MiB the retry delay is %s, %s before", after, before)
	}
	enterOne(t, &a, 2, 1<<20)
}

// TestOutageIsNotSlowness checks that the time in which a region takes no writes doesn't lower the
// measured rate. Otherwise, the region would refuse writes after it has healed, with long retry
// delays.
func TestOutageIsNotSlowness(t *testing.T) {
	for name, before := range map[string]int{"new queue": 0, "rate is known": 10} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const perSecond = 8 << 20
				var a admissionController
				p := enterOne(t, &a, 1, 100*sparse.BatchBytes)
				send := func() {
					if err := p.beginRequest(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				store := func() {
					time.Sleep(sparse.BatchBytes * time.Second / perSecond)
					p.endRequest(sparse.BatchBytes)
				}
				for range before {
					send()
					store()
				}
				send()
				for range 20 {
					time.Sleep(time.Second)
					p.recordUnavailable()
				}
				store()
				for range 2 {
					send()
					store()
				}
				if rate := p.queue.estimatedRate(); rate < initialBytesPerSecond || before > 0 && rate < perSecond*0.8 || rate > perSecond*1.2 {
					t.Errorf("after an outage, the region is taken to store %.0f bytes a second", rate)
				}
				p.release()
			})
		})
	}
}
