package failover

import (
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// routeReads counts how often each route is read.
type routeReads struct {
	state.View
	count map[string]int
}

func (v routeReads) Get(key string) ([]byte, bool) {
	if strings.HasPrefix(key, router.RoutePrefix) {
		v.count[key]++
	}
	return v.View.Get(key)
}

// The check for a storm must read a table once, even if many silent nodes lead its regions. With
// 1,000 silent nodes, no region could otherwise get a new leader for many seconds.
func TestStormCheckReadsEachTableOnce(t *testing.T) {
	start(t, 3, func(t *testing.T, c *cluster) {
		c.CreateSpread("spread", 1, 2, 3)
		c.beat(3*time.Second, 1, 2, 3)
		time.Sleep(time.Minute)
		if err := c.f.led.advance(t.Context(), c.View()); err != nil {
			t.Fatal(err)
		}
		view := routeReads{c.View(), map[string]int{}}
		p, err := c.f.gather(t.Context(), view, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if halt, err := c.f.settle(p); err != nil || halt.Kind != "" {
			t.Errorf("no node could take over, but the halt is %v, %v", halt, err)
		}
		if len(view.count) != 1 {
			t.Errorf("%d routes were read, want 1", len(view.count))
		}
		for key, n := range view.count {
			if n != 1 {
				t.Errorf("%s was read %d times", key, n)
			}
		}
	})
}
