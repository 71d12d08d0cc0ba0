package replicated

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestRefusedRetryGoesBeforeNewWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, refusedByNode := range []bool{true, false} {
			var writes throttle
			route := &datanode.Route{}
			writes.backOff(route, &client.ThrottledError{RetryAfter: 2 * time.Second}, refusedByNode)
			if !refusedByNode && writes.admit(route, true) == nil {
				t.Error("a retry is sent during the backoff")
			}
			time.Sleep(2 * time.Second)
			if err := writes.admit(route, true); err != nil {
				t.Errorf("the retry: %v", err)
			}
			refusal, ok := client.AsThrottled(writes.admit(route, false))
			if !ok || refusal.RetryAfter != time.Second {
				t.Fatalf("a new write: %v", refusal)
			}
			time.Sleep(refusal.RetryAfter)
			if err := writes.admit(route, false); err != nil || route.UnsentRequests != 1 {
				t.Errorf("a later write: %v, with %d unsent requests", err, route.UnsentRequests)
			}
		}
	})
}

func TestUnsentCountWaitsForTheNextBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for pause, want := range map[time.Duration]uint32{50 * time.Second: 1, 2 * time.Minute: 0} {
			var writes throttle
			route, refusal := &datanode.Route{NodeId: 1}, &client.ThrottledError{RetryAfter: time.Second}
			writes.backOff(route, refusal, false)
			_ = writes.admit(route, false)
			time.Sleep(pause)
			writes.backOff(&datanode.Route{NodeId: 2}, refusal, false)
			if err := writes.admit(route, false); err != nil || route.UnsentRequests != want {
				t.Errorf("after %s: %v, with %d unsent requests", pause, err, route.UnsentRequests)
			}
		}
	})
}

func TestWriteEndsAsThrottledOnlyIfNoAttemptWasSent(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		lost, refusal := context.DeadlineExceeded, &client.ThrottledError{}
		for first, want := range map[error]error{frontend.NotSent(lost): refusal, lost: nil} {
			results, attempts := []error{first, frontend.NotSent(lost), refusal, nil}, 0
			err := c.frontend.Do(t.Context(), frontend.TableName("t"), frontend.Key("k"), func(context.Context, *metasrvpb.Peer, *datanode.Route) error {
				attempts++
				return results[attempts-1]
			})
			if !errors.Is(err, want) {
				t.Errorf("after a %T: got %v, want %v", first, err, want)
			}
		}
	})
}

// overload sends ten times the write limit in an open loop, around a disruption. Each write must
// either succeed, or be refused without an effect. The load outlasts a write's retries, and is high
// enough to starve them unless they go first.
func (c *cluster) overload(disrupt func()) {
	const limit, rate, seconds = 10, 100, 40
	c.setLimit(schema.OptionMaxWCUs, limit)
	var work sync.WaitGroup
	var admitted, unknown atomic.Int64
	work.Go(func() {
		time.Sleep(3 * time.Second)
		disrupt()
	})
	for range rate * seconds {
		time.Sleep(time.Second / rate)
		work.Go(func() {
			if _, err := c.Write(c.t.Context(), "t", "k", nil); err == nil {
				admitted.Add(1)
			} else if !errors.Is(err, client.ErrThrottled) {
				unknown.Add(1)
			}
		})
	}
	work.Wait()
	if unknown.Load() > 0 || admitted.Load() < limit*seconds*2/3 {
		c.t.Errorf("%d writes have an unknown outcome, and %d were admitted", unknown.Load(), admitted.Load())
	}
	if got, err := c.Read(c.t.Context(), "t", "k", nil); string(got) != fmt.Sprint(admitted.Load()) {
		c.t.Errorf("%s writes were applied, want %d: %v", got, admitted.Load(), err)
	}
}

func TestThrottledWritesHaveKnownOutcomesInAFailover(t *testing.T) {
	suite.Simulation(t)
	simulate(t, 1, func(_ *testing.T, c *cluster) {
		leader, _ := c.rolesOfFirstRegion()
		c.overload(func() { c.kill(leader) })
	})
}

func TestThrottledWritesHaveKnownOutcomesInSplitsAndMerges(t *testing.T) {
	suite.Simulation(t)
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.overload(func() {
			for range 2 {
				c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t")))
				c.awaitInSync()
				c.await(c.Metasrv().MergeRegions(t.Context(), c.firstRegion("t"), 0))
				c.awaitInSync()
			}
		})
	})
}
