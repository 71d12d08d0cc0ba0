package client

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// silence blocks all responses of the router until the returned function is called.
func (s *scriptedRouter) silence() (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ended := make(chan struct{})
	s.gate = func(context.Context, int) { <-ended }
	return sync.OnceFunc(func() { close(ended) })
}

// While metasrv can't be reached, the cache serves a stale route, and most reads don't wait for
// metasrv. A caller that needs the newest route gets an error.
func TestRouteCacheServesItsRouteWithoutMetasrv(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScriptedRouter()
		s.put(routeOf("cpu", 1024, 1))
		c := s.cacheInBubble(t)
		mustGet(t, c, "cpu")
		s.put(routeOf("cpu", 1024, 2))
		speak := s.silence()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if _, err := c.Fresh(contextFor(t, time.Second), tableNamed("cpu")); !timedOut(err) {
			t.Errorf("the newest route without metasrv: %v", err)
		}
		for _, version := range []uint64{0, 2} {
			time.Sleep(time.Minute)
			c.Invalidate(tableNamed("cpu"), version)
			var reads sync.WaitGroup
			began := time.Now()
			for range 10 {
				reads.Go(func() {
					if r, err := c.Get(ctx, tableNamed("cpu")); err != nil || r.Version != 1 {
						t.Errorf("got %v, %v", r, err)
					}
				})
			}
			reads.Wait()
			if waited := time.Since(began); waited > 2*time.Second {
				t.Errorf("reads waited for %s", waited)
			}
			again := time.Now()
			mustGet(t, c, "cpu")
			if waited := time.Since(again); waited > 0 {
				t.Errorf("the next read waited for %s", waited)
			}
		}
		speak()
		time.Sleep(fetchRetryDelay)
		if r := mustGet(t, c, "cpu"); r.Version != 2 {
			t.Errorf("version %d after metasrv is back", r.Version)
		}
		speak = s.silence()
		defer speak()
		if _, err := c.Get(contextFor(t, time.Second), tableNamed("mem")); !timedOut(err) {
			t.Errorf("a table that was never asked for: %v", err)
		}
	})
}

func contextFor(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// A caller with a near deadline gets the old route in time to use it.
func TestRouteCacheLeavesTimeForTheOldRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScriptedRouter()
		s.put(routeOf("cpu", 1024, 1))
		c := s.cacheInBubble(t)
		mustGet(t, c, "cpu")
		defer s.silence()()
		c.Invalidate(tableNamed("cpu"), 0)
		ctx := contextFor(t, 100*time.Millisecond)
		r, err := c.Get(ctx, tableNamed("cpu"))
		if err != nil || r.Version != 1 || ctx.Err() != nil {
			t.Errorf("got %v, %v, with the context %v", r, err, ctx.Err())
		}
	})
}

// The watch has missed a change, so the route is fetched again. During the fetch, a node gets
// another address. The cache then has the new route with the new address.
func TestAddressChangesDuringAFetch(t *testing.T) {
	runInBubble(t, func(t *testing.T, r running) {
		r.script.put(routeOf("cpu", 1024, 1))
		mustGet(t, r.RouteCache, "cpu")
		r.script.put(routeOf("cpu", 1024, 2)) // the watch does not report this change
		r.sends(statusOf(metasrv.ErrCompacted.With("revision 101 is gone")))
		time.Sleep(time.Minute)
		synctest.Wait()
		open, slow := make(chan struct{}), len(r.script.fetches())+1
		r.script.mu.Lock()
		r.script.gate = func(_ context.Context, call int) {
			if call == slow {
				<-open
			}
		}
		r.script.revision++
		at := r.script.revision + 1
		r.script.mu.Unlock()
		check := func(got *TableRoute) {
			if leader := got.Regions[0].Leader; got.Version != 2 || leader.Addr != "elsewhere:1" {
				t.Errorf("version %d, the leader is at %s", got.Version, leader.Addr)
			}
		}
		var fetching sync.WaitGroup
		fetching.Go(func() { check(mustGet(t, r.RouteCache, "cpu")) })
		synctest.Wait()
		r.sends(&metasrvpb.WatchRoutesResponse{Revision: at, Events: []*metasrvpb.RouteEvent{{
			Revision: at, Change: &metasrvpb.RouteEvent_Moved{Moved: &metasrvpb.Peer{Id: 1, Addr: "elsewhere:1"}},
		}}})
		close(open)
		fetching.Wait()
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		check(mustGet(t, r.RouteCache, "cpu"))
	})
}

// A caller that joins the fetch of another caller gets the old route, too, if metasrv is silent.
func TestJoinedFetchLeavesTimeForTheOldRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScriptedRouter()
		s.put(routeOf("cpu", 1024, 1))
		c := s.cacheInBubble(t)
		old := mustGet(t, c, "cpu")
		end := s.silence()
		c.Invalidate(tableNamed("cpu"), 0)
		var first sync.WaitGroup
		first.Go(func() {
			if _, err := c.Fresh(t.Context(), tableNamed("cpu")); err != nil {
				t.Errorf("the first caller: %v", err)
			}
		})
		synctest.Wait()
		if got, err := c.Get(contextFor(t, time.Second), tableNamed("cpu")); got != old || len(s.fetches()) != 2 {
			t.Errorf("the second caller got %v, %v after %d fetches", got, err, len(s.fetches()))
		}
		end()
		first.Wait()
	})
}

// With Run, an outage delays only the first request for a stale route.
func TestRouteIsFetchedAgainInTheBackground(t *testing.T) {
	runInBubble(t, func(t *testing.T, r running) {
		r.script.put(routeOf("cpu", 1024, 1))
		mustGet(t, r.RouteCache, "cpu")
		r.script.put(routeOf("cpu", 1024, 2))
		speak := r.script.silence()
		for i := range 10 {
			r.Invalidate(tableNamed("cpu"), 0)
			began := time.Now()
			if mustGet(t, r.RouteCache, "cpu"); i > 0 && time.Since(began) > 0 {
				t.Errorf("request %d waited for %s", i, time.Since(began))
			}
			time.Sleep(time.Minute)
		}
		speak()
		mustGet(t, r.RouteCache, "cpu")
		if time.Sleep(time.Second); mustGet(t, r.RouteCache, "cpu").Version != 2 {
			t.Error("the route is stale after metasrv is back")
		}
	})
}
