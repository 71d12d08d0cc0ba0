package replicated

import (
	"sync"
	"testing"
	"time"
)

func TestReadDoesNotWaitForAWriteInFlight(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		leader, followers := c.rolesOfFirstRegion()
		c.net.Hold(leader.ip, followers[0].ip)
		var writing sync.WaitGroup
		defer writing.Wait()
		defer c.net.Release(leader.ip, followers[0].ip)
		writing.Go(func() {
			if _, err := c.Write(t.Context(), "t", "k", nil); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		got, err := c.Read(t.Context(), "t", "k", nil)
		c.must(err)
		if string(got) != "1" {
			t.Errorf("got the count %s, want 1", got)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the read has taken %s", took)
		}
	})
}
