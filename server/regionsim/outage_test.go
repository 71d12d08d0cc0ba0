package regionsim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// stopMetasrv leaves the cluster without a metasrv leader until resume is called.
func (c *cluster) stopMetasrv() (resume func()) {
	old, _ := c.leader()
	c.quorum.resign()
	old.depose()
	c.inLongOutage.Store(true)
	return func() {
		c.inLongOutage.Store(false)
		c.lead(old)
	}
}

// longOutage takes metasrv away for minutes, with changing partitions among the datanodes. Before
// that, a node may be replaced as a leader without noticing it. When all partitions have healed,
// the regions that were written at the start of the outage must be written again.
func (f *fault) longOutage() {
	f.leading <- struct{}{}
	defer func() { <-f.leading }()
	if f.longOutages++; f.longOutages > 3 { // the retries of all clients are slow to simulate
		return
	}
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	defer done()
	var before map[[2]uint64]bool
	var partitioned bool
	n.change(func() { before, partitioned = maps.Clone(f.severed), n.partitioned })
	sever := func(share float64) {
		n.change(func() {
			for _, a := range f.nodes {
				for _, b := range f.nodes[:a.id-1] {
					f.severed[pair(a.id, b.id)] = before[pair(a.id, b.id)] || f.random.Float64() < share
				}
			}
		})
	}
	if f.random.IntN(2) == 0 {
		f.note("node %d is cut off from everything", n.id)
		n.isolate()
		n.cutOff(true)
		defer n.cutOff(partitioned)
		f.pause(f.upTo(8 * time.Second))
	}
	f.note("metasrv is away, and the datanodes get partitions")
	defer f.stopMetasrv()()
	sever(0)
	var lease time.Duration
	n.change(func() {
		lease = f.longestLease()
		for _, holder := range f.nodes { // an extended lease may just have been shortened
			lease = max(lease, time.Until(holder.leased))
		}
	})
	f.pause(min(lease, 30*time.Second) + 5*time.Second)
	served := f.writtenLately()
	for range 1 + f.random.IntN(4) {
		sever(0.3)
		f.pause(f.upTo(30 * time.Second))
	}
	sever(0)
	f.pause(10 * time.Second)
	again := f.writtenLately()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.event("metasrv returns; %d regions were written without it", len(again))
	for _, g := range served {
		if !slices.Contains(again, g) && lease <= 30*time.Second && f.ctx.Err() == nil {
			f.problem("region %d: writes without metasrv have not resumed after the partitions: %v", g.id, g.lastErr)
		}
	}
}

func (c *cluster) writtenLately() []*region {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.regions), func(g *region) bool { return time.Since(g.last) > 2*time.Second })
}

// cutOff cuts the node off from metasrv, or connects it again.
func (n *datanode) cutOff(cut bool) {
	n.change(func() { n.partitioned = cut })
	n.setPartitioned()
}

// wantWritesToStop waits until the leases have ended, and checks that a region is not written.
func (c *scenario) wantWritesToStop(region uint64, when string) {
	c.t.Helper()
	time.Sleep(5 * time.Second)
	before := c.writes(region)
	if time.Sleep(10 * time.Second); c.writes(region) != before {
		c.t.Errorf("region %d is written %s", region, when)
	}
}

func TestWritesGoOnWithoutMetasrv(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region, single := c.table("t", 1, 3)[0], c.table("single", 1, 1)[0]
		unclean := c.table("unclean", 1, 3, func(r *metasrvpb.CreateRequest) { r.UncleanFailover = true })[0]
		c.awaitWrites(region, single, unclean)
		leader, followers, _ := c.roles(region)
		for _, restarted := range []*datanode{followers[0], leader} {
			resume := c.stopMetasrv()
			c.wantWritesToStop(unclean, "although its table needs a lease")
			time.Sleep(time.Minute)
			c.awaitAnyWrites(region, single)
			followers[1].isolate()
			c.wantWritesToStop(region, "without a follower")
			leader.change(func() { clear(c.severed) })
			c.awaitAnyWrites(region)
			restarted.mount(restarted.disk)
			c.wantWritesToStop(region, "after a restart")
			resume()
			c.awaitWrites(region, single, unclean)
		}
	})
}

func TestWritesNeedALeaseDuringAnUpgrade(t *testing.T) {
	for _, version := range []uint32{3, 4} { // old members, then an old follower
		for _, problem := range problemsOf(t, &schedule{latency: time.Millisecond, timeouts: noRepairs, version: version}, 2, func(_ *testing.T, c *scenario) {
			region := c.table("t", 1, 2)[0]
			_, followers, _ := c.roles(region)
			followers[0].change(func() { followers[0].oldRelease = version == 4 })
			c.awaitWrites(region)
			defer c.stopMetasrv()()
			c.wantWritesToStop(region, fmt.Sprint("at cluster version ", version))
		}) {
			t.Error(problem)
		}
	}
}

// The successor of a leader comes back on an old disk, which has the old leader's epoch.
func TestAnOldDiskDoesNotReviveAReplacedLeader(t *testing.T) {
	for _, broken := range []string{"", "incarnation"} {
		problems := problemsOf(t, &schedule{latency: time.Millisecond, timeouts: noRepairs, broken: broken}, 3, func(_ *testing.T, c *scenario) {
			region := c.table("t", 1, 2)[0]
			c.awaitWrites(region)
			old, followers, free := c.roles(region)
			old.isolate()
			old.cutOff(true)
			time.Sleep(time.Second)
			copied := followers[0].backup()
			c.awaitWrites(region)
			c.run(add(region, free[0].id))
			c.run(transfer(region, free[0].id))
			followers[0].change(func() {
				followers[0].misses = allInstructions
				c.severed[pair(followers[0].id, free[0].id)] = true
			})
			followers[0].mount(copied)
			old.change(func() { delete(c.severed, pair(old.id, followers[0].id)) })
			time.Sleep(20 * time.Second)
		})
		if (len(problems) > 0) != (broken != "") {
			t.Errorf("without the guard %q: %q", broken, problems)
		}
	}
}

// The replicas go on among themselves, while the restored metasrv hears only some of them.
func TestRestoreWhileRegionsAreWrittenWithoutMetasrv(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		backup := c.backUp()
		_, followers, _ := c.roles(region)
		c.run(transfer(region, followers[0].id))
		time.Sleep(3 * time.Second)
		followers[0].cutOff(true)
		c.restoreFrom(backup)
		time.Sleep(time.Minute)
		c.awaitAnyWrites(region)
		followers[0].cutOff(false)
		c.awaitWrites(region)
	})
}
