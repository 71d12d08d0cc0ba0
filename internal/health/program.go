package health

import (
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// NodeLacksAbilities describes a datanode that was downgraded while it has replicas of tables that
// require the missing abilities. otherNodeCount is the number of other such datanodes.
func NodeLacksAbilities(node metasrv.NodeID, missing metasrvpb.AbilitySet, replicas, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d lacks %s, required by %s on it, so requests may fail or return outdated rows",
		node, missing.Phrase(), plural.Count(uint64(replicas), "replica"))
	text += countOthers("Abilities are missing on", otherNodeCount, "more node")
	return rowOf("missing_ability").problem("%s", text).
		suchAs(nodeSubject(node)).
		drain("Upgrade the datanode again, or move its replicas away", node)
}

// NodeLacksDataVersion describes a datanode whose program doesn't support the data version of its
// cohort. build is a build that supports the version, or "". otherNodeCount is the number of other
// such datanodes.
func NodeLacksDataVersion(node metasrv.NodeID, supported *metasrvpb.DataVersionRange, version uint32, build string, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d gets no replicas, because its program supports only data %s, and its cohort uses version %d",
		node, supported.Phrase(), version)
	text += countOthers("A data version is missing on", otherNodeCount, "more node")
	advice := fmt.Sprintf("Restart the datanode with a build that supports data version %d", version)
	if build != "" {
		advice += fmt.Sprintf(", such as %.100q", build)
	}
	return rowOf("unsupported_data_version").problem("%s", text).
		suchAs(nodeSubject(node)).
		advise(advice).
		drain("Or take the datanode out", node)
}

// StoreLacksDataVersion describes a shared store with regions, whose running datanodes don't
// support its data version. node is one of them.
func StoreLacksDataVersion(store metasrv.StoreID, node metasrv.NodeID, version uint32) Problem {
	return rowOf("store_lacks_data_version").problem("no running datanode of shared store %d supports data version %d, which its regions need", store, version).
		suchAs(nodeSubject(node)).
		advise(fmt.Sprintf("No rows are lost. A datanode of the store, such as node %d, needs a program that supports data version %d", node, version)).
		awaitRegions()
}

// SchemaNotApplied describes a replica that doesn't store the schema of its table. otherNodeCount
// is the number of other nodes with such replicas.
func SchemaNotApplied(node metasrv.NodeID, region metasrv.RegionID, reason string, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d can't apply the schema of table %d to region %s, and refuses requests that need it: %s", node, region.Table(), region, reason)
	text += countOthers("Also affected:", otherNodeCount, "more node")
	return rowOf("schema_not_applied").problem("%s", text).
		suchAs(nodeSubject(node), regionSubject(region)).
		move("If all replicas refuse the schema, undo the change of the table. Otherwise fix the datanode, or replace the replica",
			Move{region, node})
}

// LimitNotEnforced describes a datanode that has replicas of a limited table, but enforces no
// limits. otherNodeCount is the number of other such datanodes.
func LimitNotEnforced(node metasrv.NodeID, table metasrv.TableName, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d enforces no throughput limits, so table %s can exceed its limit", node, table)
	text += countOthers("Limits have no effect on", otherNodeCount, "more node")
	return rowOf("limit_not_enforced").problem("%s", text).
		suchAs(nodeSubject(node)).
		drain("Upgrade the datanode, or move its replicas away", node)
}
