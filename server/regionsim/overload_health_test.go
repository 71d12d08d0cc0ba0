package regionsim

import (
	"testing"
	"time"
)

// runWithoutExtendedLeases runs a scenario with a cluster version in which late heartbeats let the
// leases expire.
func runWithoutExtendedLeases(t *testing.T, nodes int, test func(*testing.T, *scenario)) {
	t.Helper()
	for _, problem := range problemsOf(t, &schedule{latency: time.Millisecond, timeouts: noRepairs, version: 3}, nodes, test) {
		t.Error(problem)
	}
}

// failInOverload delays all heartbeats, and causes a fault in the middle of that time. The metasrv
// leader still counts as behind when it returns.
func (c *scenario) failInOverload(delay time.Duration, fail func()) {
	c.quorum.barrier.Store(int64(delay))
	time.Sleep(2 * lease)
	fail()
	time.Sleep(lease + interval/2)
	c.quorum.barrier.Store(0)
}

// A metasrv leader that is behind postpones failover. It must list unwritable regions all the same.
func TestOverloadHidesNoUnwritableRegion(t *testing.T) {
	late, tooLate := interval*9/10, interval*13/10
	for name, test := range map[string]struct {
		delay, limit time.Duration
		fail         func(n *datanode, region uint64)
		want         string
	}{
		"dead": {tooLate, interval, func(n *datanode, _ uint64) { n.kill() }, "its lease has expired"},
		"no reports": {tooLate, interval, func(n *datanode, _ uint64) {
			n.change(func() { n.collectFails = true })
		}, "its lease has expired"},
		"full disk": {tooLate, lease, func(n *datanode, _ uint64) {
			n.change(func() { n.full = true })
		}, errDisk.Error()},
		"replica vanishes without an error": {late, 2 * interval, func(n *datanode, region uint64) {
			n.change(func() { missing(n); delete(n.disk.replicas, region) })
		}, "has not opened the region leader"},
		"replica does not lead": {late, 2 * interval, func(n *datanode, region uint64) {
			n.change(func() { missing(n); n.disk.replicas[region].role = followerRole })
		}, "was told to lead it"},
	} {
		t.Run(name, func(t *testing.T) {
			runWithoutExtendedLeases(t, 1, func(_ *testing.T, c *scenario) {
				region := c.table("t", 1, 1)[0]
				c.join() // its heartbeats keep the metasrv leader behind
				c.failInOverload(test.delay, func() { test.fail(c.node(1), region) })
				c.within(test.limit, "the region is listed", func() bool { return contains(c.regionProblems(), test.want) })
			})
		})
	}
}

func TestOverloadHidesNoUnwritableGroup(t *testing.T) {
	runWithoutExtendedLeases(t, 0, func(_ *testing.T, c *scenario) {
		writer, _ := c.group()
		c.failInOverload(interval*13/10, writer.kill)
		c.awaitGroupProblem("the lease of its writer", "has expired")
	})
}
