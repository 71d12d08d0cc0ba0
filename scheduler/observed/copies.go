package observed

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
)

// CopiesTo returns what a node reports about its incoming copies, or nil.
func (c *Cluster) CopiesTo(node metasrv.NodeID) *nodehealth.Copies {
	_, _ = c.Nodes() // after an error, no copy is known
	return c.copies[node]
}

// CatchingUpNodes returns the nodes whose followers receive snapshots outside any procedure.
func (c *Cluster) CatchingUpNodes() (nodes []metasrv.NodeID) {
	_, _ = c.Nodes() // after an error, no copy is known
	for node, copies := range c.copies {
		if copies.CatchingUp {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// FailedCopies returns the failed copies of the replicas in routes, by node. Tracker must be set.
func (c *Cluster) FailedCopies() (failed []nodehealth.FailedCopy) {
	all := c.Tracker.Copies(c.Now)
	for _, node := range slices.Sorted(maps.Keys(all)) {
		for _, f := range all[node].Failed {
			region, _ := c.Region(f.Region) // the list of regions reports the error
			if Replica(region, uint64(f.Replica)).GetNodeId() == uint64(node) {
				failed = append(failed, f)
			}
		}
	}
	return failed
}
