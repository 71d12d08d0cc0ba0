package health

import (
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// NodeLacksDataVersion describes a datanode whose program doesn't support the data version of its
// cohort. build is a build that supports the version, or "". otherNodeCount is the number of other
// such datanodes.
func NodeLacksDataVersion(node metasrv.NodeID, supported *metasrvpb.DataVersionRange, version uint32, build string, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d gets no replicas, because its program supports only data %s, and its cohort uses version %d",
		node, supported.Phrase(), version)
	if otherNodeCount > 0 {
		text += ". A data version is missing on " + plural.Count(uint64(otherNodeCount), "more node")
	}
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
