package regionsim

import (
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// metasrv can't drop the targets, because a node with a full disk reports no replicas.
func TestSplitThatFillsADiskFreesItAgain(t *testing.T) {
	runScenario(t, 1, neverDown, func(_ *testing.T, c *scenario) {
		region, n := c.table("t", 1, 1)[0], c.nodes[0]
		id := c.start(split(region))
		c.eventually("the targets exist", func() bool { return len(n.backup().replicas) == 3 })
		n.change(func() { n.full = true })
		c.eventually("only the source is left", func() bool { return len(n.backup().replicas) == 1 })
		n.change(func() { n.full = false })
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED)
		c.run(split(c.awaitTidy(region)[0]))
		c.awaitTidy(region)
	})
}

func TestFullDiskKeepsTheTargetsOfASealedRegion(t *testing.T) {
	runScenario(t, 1, neverDown, func(t *testing.T, c *scenario) {
		region, n := c.table("t", 1, 1)[0], c.nodes[0]
		n.change(func() {
			n.misses = func(i *metasrvpb.Instruction) bool { return i.GetPromoteRegion().GetConfig().GetRegionId() > region }
		})
		id, resume := c.stopAfter(stepRetire, split(region))
		n.change(func() { n.full = true })
		time.Sleep(2 * interval)
		if got := len(n.backup().replicas); got != 3 {
			t.Errorf("the node has %d replicas, want the source and both targets", got)
		}
		n.change(func() { n.full, n.misses = false, nil })
		resume()
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		c.awaitTidy(region)
	})
}

// Otherwise it would delete the rows whenever the node returns, perhaps days later.
func TestTruncationBehindAStuckSplitIsGivenUp(t *testing.T) {
	runScenario(t, 1, neverDown, func(t *testing.T, c *scenario) {
		region, n := c.table("t", 1, 1)[0], c.nodes[0]
		first, resume := c.stopAfter(stepRetire, split(region))
		n.kill()
		resume()
		id := c.start(truncate("t"))
		c.within(3*waitLimit, "the truncation ends", func() bool { return c.procedure(id).GetEndedAtMs() != 0 })
		if p := c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED); !contains(p.GetError(), "the end of the procedure") {
			t.Errorf("the error is %q", p.GetError())
		}
		n.start()
		c.wantEndState(first, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		c.awaitTidy(region)
	})
}
