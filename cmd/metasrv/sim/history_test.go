package sim

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// regionLoad returns the load of a region.
func (c *cluster) regionLoad(t *testing.T, region uint64) *metasrvpb.GetLoadResponse {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	resp, err := c.library.Cluster().GetLoad(ctx, &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_RegionId{RegionId: region}})
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// withLoad runs a test on three members that have recorded the load of a region. before is that
// load.
func withLoad(t *testing.T, test func(t *testing.T, c *cluster, region uint64, before *metasrvpb.GetLoadResponse)) {
	t.Helper()
	s := withoutFaults(3, 3)
	s.idle = 8 * time.Minute // the loads of regions are recorded after 10 minutes
	inCluster(t, s, func(t *testing.T, c *cluster) {
		node := clienttest.StartDatanode(t, c.library, 1)
		defer node.Stop()
		table, err := clienttest.CreateTable(t.Context(), c.library, map[uint64]*clienttest.Datanode{1: node}, clienttest.HashTable("t", 2, 1))
		if err != nil {
			t.Fatal(err)
		}
		region := table.GetId()<<32 | 1
		node.SetLoad(300, 100)
		time.Sleep(2*time.Minute + 20*time.Second)
		before := c.regionLoad(t, region)
		if before.GetPresent().GetWcusPerSecond() == 0 || before.GetKnownSinceMs() == 0 {
			t.Fatalf("the metasrv leader knows no load: %v", before)
		}
		node.SetLoad(0, 0)
		test(t, c, region, before)
	})
}

// wantLoad checks that the metasrv leader knows the same load of a region as before an event.
func (c *cluster) wantLoad(t *testing.T, event string, region uint64, before *metasrvpb.GetLoadResponse) {
	t.Helper()
	after := c.regionLoad(t, region)
	// A restarted member that leads at once first gets the load history from its file and from the
	// others.
	for began := time.Now(); after.GetPresent() == nil && time.Since(began) < 10*time.Second; time.Sleep(100 * time.Millisecond) {
		after = c.regionLoad(t, region)
	}
	if got, want := after.GetPresent().GetWcusPerSecond(), before.GetPresent().GetWcusPerSecond(); math.Abs(got/want-1) > 0.01 {
		t.Errorf("after %s the load is %g, want %g", event, got, want)
	}
	if after.GetKnownSinceMs() != before.GetKnownSinceMs() {
		t.Errorf("after %s the load is known since %d, want %d", event, after.GetKnownSinceMs(), before.GetKnownSinceMs())
	}
}

// The load history outlives the metasrv leader that has recorded it, also if that member restarts
// and leads again.
func TestLoadOutlivesTheLeader(t *testing.T) {
	withLoad(t, func(t *testing.T, c *cluster, region uint64, before *metasrvpb.GetLoadResponse) {
		for range c.members {
			time.Sleep(20 * time.Second)
			i := c.leader(0)
			m := c.members[i]
			m.busy.Lock()
			c.crash(m)
			c.start(i)
			m.busy.Unlock()
			c.wantLoad(t, "the crash of member "+m.id, region, before)
		}
	})
}

// The load history outlives a restart of all members. They save it when they stop, and once a
// minute.
func TestLoadOutlivesAllMembers(t *testing.T) {
	for event, test := range map[string]struct {
		wait time.Duration
		end  func(*cluster, *member)
	}{
		"a stop":  {0, (*cluster).stop},
		"a crash": {time.Minute, (*cluster).crash},
	} {
		t.Run(event, func(t *testing.T) {
			withLoad(t, func(t *testing.T, c *cluster, region uint64, before *metasrvpb.GetLoadResponse) {
				time.Sleep(test.wait)
				for _, m := range c.members {
					m.busy.Lock()
					test.end(c, m)
				}
				for i, m := range c.members {
					c.start(i)
					m.busy.Unlock()
				}
				c.wantLoad(t, event+" of all members", region, before)
			})
		})
	}
}
