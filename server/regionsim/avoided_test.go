package regionsim

import (
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// The disk of the only spare datanode is read-only for a long time. Meanwhile the datanode fails to
// take a replica again and again, so metasrv avoids it. The replica must be rebuilt there soon
// after the disk is repaired.
func TestOnlySpareNodeIsNotAvoidedForLong(t *testing.T) {
	suite.Simulation(t)
	readOnly := faultKind{name: "read-only", make: func(f *fault) {
		set := func(on bool) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.node(1).readOnly = on
			f.event("node 1: read-only disk: %t", on)
		}
		set(true)
		f.pause(20 * time.Minute)
		set(false)
	}}
	s := &schedule{
		nodes: 3, tables: []uint32{3}, rates: []float64{1, 1, 1}, latency: time.Millisecond, timeouts: defaults,
		events: []event{{kind: readOnly}},
	}
	if o := run(t, s); len(o.problems) > 0 {
		t.Errorf("%s\n%s", strings.Join(o.problems, "\n"), strings.Join(o.events, "\n"))
	}
}

// An operator repairs the disk of the only spare datanode, and restarts it. It must get the missing
// replica at once.
func TestRestartedSpareNodeIsTriedAtOnce(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		_, _, free := c.roles(region)
		spare := free[0]
		spare.change(func() { spare.readOnly = true })
		c.start(setReplicas("t", 2))
		c.eventually("the node has failed", func() bool { return contains(c.status(spare).GetProblem(), "other nodes are preferred") })
		spare.change(func() { spare.readOnly = false })
		time.Sleep(lease)
		spare.mount(spare.disk)
		c.eventually("the node has the replica", func() bool { return spare.has(region) })
	})
}
