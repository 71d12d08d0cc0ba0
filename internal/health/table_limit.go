package health

import (
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
)

// LimitNotEnforced describes a datanode that has replicas of a limited table, but enforces no
// limits. otherNodeCount is the number of other such datanodes.
func LimitNotEnforced(node metasrv.NodeID, table metasrv.TableName, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d enforces no throughput limits, so table %s can exceed its limit", node, table)
	if otherNodeCount > 0 {
		text += ". Limits have no effect on " + plural.Count(uint64(otherNodeCount), "more node")
	}
	return rowOf("limit_not_enforced").problem("%s", text).
		suchAs(nodeSubject(node)).
		drain("Upgrade the datanode, or move its replicas away", node)
}
