package observed

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// Well finds the tables whose regions have no problem, without decoding their routes. Nearly all
// tables are well, so a search for problems among a million regions decodes few of them.
type Well struct {
	cluster *Cluster
	// troubled has the nodes that lack a replica, or can't lead one.
	troubled map[metasrv.NodeID]bool
	// nodes caches which nodes serve all replicas on one of their storages.
	nodes map[nodeStorage]bool
}

// Well returns the finder of well tables. Nodes must be called first.
func (c *Cluster) Well() *Well {
	w := &Well{cluster: c, troubled: map[metasrv.NodeID]bool{}, nodes: map[nodeStorage]bool{}}
	for _, a := range c.Absent {
		w.troubled[a.Node] = true
	}
	for _, u := range c.Unable {
		w.troubled[u.Node] = true
	}
	return w
}

// Table reports whether all regions of a table are certainly well. If so, it returns the lowest
// number of replicas that a region has. Otherwise the caller must look at the decoded route.
func (w *Well) Table(route router.StoredRoute) (fewest int, well bool) {
	wanted := route.Wanted()
	well = true
	err := route.Layouts(func(l router.Layout) {
		well = well && l.Settled && len(l.Nodes) >= wanted
		for i, node := range l.Nodes {
			well = well && w.serves(node, l.Storages[i])
		}
		if fewest == 0 || len(l.Nodes) < fewest {
			fewest = len(l.Nodes)
		}
	})
	return fewest, well && err == nil && fewest > 0
}

// serves reports whether all replicas on a storage of a node are reachable, and none of their
// regions waits for the node's lease.
func (w *Well) serves(node metasrv.NodeID, storage uint64) bool {
	key := nodeStorage{uint64(node), storage}
	serves, known := w.nodes[key]
	if !known {
		c := w.cluster
		serves = !w.troubled[node] && (c.Tracker == nil || !c.Tracker.MayWaitFor(node, c.Now)) &&
			c.Condition(&storagepb.ReplicaRecord{NodeId: key.node, StorageGeneration: storage}) == router.Reachable
		w.nodes[key] = serves
	}
	return serves
}
