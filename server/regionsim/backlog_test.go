package regionsim

import (
	"testing"
	"time"
)

// A datanode sends heartbeats faster than a slow metasrv leader can serve them, as it does while it
// executes instructions. Its reports must not get older and older, or it loses its lease.
func TestSlowLeaderKeepsUpWithFrequentHeartbeats(t *testing.T) {
	for name, barrier := range map[string]time.Duration{"slow": interval / 3, "very slow": interval * 9 / 10} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 1, neverDown, func(t *testing.T, c *scenario) {
				region, n := c.table("t", 1, 1)[0], c.node(1)
				c.awaitLeases(region)
				c.quorum.barrier.Store(int64(barrier))
				for began := time.Now(); time.Since(began) < 10*lease; c.pause(interval / 20) {
					if n.change(func() {}); !n.hasLease(region) {
						t.Fatalf("the lease has ended after %s", time.Since(began))
					}
				}
			})
		})
	}
}
