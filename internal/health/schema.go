package health

import (
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
)

// SchemaNotApplied describes a replica that doesn't store the schema of its table. otherNodeCount
// is the number of other nodes with such replicas.
func SchemaNotApplied(node metasrv.NodeID, region metasrv.RegionID, reason string, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d can't apply the schema of table %d to region %s, and refuses requests that need it: %s", node, region.Table(), region, reason)
	if otherNodeCount > 0 {
		text += fmt.Sprintf(". Also affected: %s", plural.Count(uint64(otherNodeCount), "more node"))
	}
	return rowOf("schema_not_applied").problem("%s", text).
		suchAs(nodeSubject(node), regionSubject(region)).
		move("If all replicas refuse the schema, undo the change of the table. Otherwise fix the datanode, or replace the replica",
			Move{region, node})
}
