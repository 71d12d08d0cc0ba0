package capacity

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
)

// adviseReplace returns advice to replace a dead, failing or persistently slow datanode, in that
// order of priority.
func (c Cluster) adviseReplace(now time.Time, t clusterTotals, onlyNode metasrv.NodeID) (Advice, bool) {
	used := t.utilisation(t.load)
	for _, n := range c.Dead {
		if (onlyNode == 0 || n.ID == onlyNode) && (c.Max == 0 || t.count < c.Max) {
			return Advice{
				Kind: kindReplace, Cause: causeDeadNode, Node: n.ID, Needed: now, Before: used, After: t.utilisationAfterAdd(used),
				Why: fmt.Sprintf("node %d has been silent for %s", n.ID, n.Silent.Truncate(time.Minute)),
			}, true
		}
	}
	var worst *Node
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Leaving || onlyNode != 0 && n.ID != onlyNode || n.FailingFor < replaceFailingAfter && n.SlowFor < replaceSlowAfter {
			continue
		}
		if worst == nil || n.FailingFor > worst.FailingFor || n.FailingFor == worst.FailingFor && n.Speed < worst.Speed {
			worst = n
		}
	}
	if worst == nil {
		return Advice{}, false
	}
	a := Advice{Kind: kindReplace, Cause: causeFaultyNode, Node: worst.ID, Needed: now, Before: used, After: used}
	if worst.FailingFor >= replaceFailingAfter {
		a.Why = fmt.Sprintf("node %d has failed at its instructions for %s: %s", worst.ID, worst.FailingFor.Truncate(time.Minute), worst.Failing)
		return a, true
	}
	a.Why = fmt.Sprintf("node %d serves only %.0f %% of the load that its CPU use should allow, and has been so slow for %s",
		worst.ID, 100*worst.Speed, worst.SlowFor.Truncate(time.Minute))
	return a, true
}
