package router

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Layout lists the nodes that host a region's replicas.
type Layout struct {
	Region metasrv.RegionID
	// Nodes has the node of each replica. If the region has a leader, its node is the first.
	Nodes []metasrv.NodeID
	// Storages has the storage generation of each replica, in the order of Nodes.
	Storages []uint64
	// Led is true if the region has a leader.
	Led bool
	// Settled is true if the region has a leader, all replicas are in sync, and no handover is in
	// progress.
	Settled bool
}

// ReplicationFactor returns the route's replication factor, or 0 if it is unset.
func (r StoredRoute) ReplicationFactor() int {
	n, _ := state.Field(r.Value, replicationFactorField)
	return int(n)
}

// Layouts calls f for each region of the route, in partition order. f must not retain the slices.
// It scans the encoded route directly, because the scheduler may read a million regions.
func (r StoredRoute) Layouts(f func(Layout)) error {
	const usual = 3 // typical number of replicas per region
	l := Layout{Nodes: make([]metasrv.NodeID, 0, usual), Storages: make([]uint64, 0, usual)}
	it := regionIterator{rest: r.Value}
	for it.next() {
		l.Region, l.Nodes, l.Storages, l.Led = it.region.id, l.Nodes[:0], l.Storages[:0], false
		inSync := true
		for _, replica := range it.replicas() {
			if replica.dropped {
				continue
			}
			i := len(l.Nodes)
			l.Nodes, l.Storages = append(l.Nodes, replica.node), append(l.Storages, replica.storageGeneration)
			inSync = inSync && replica.inSync && !replica.eligible && !replica.learner
			if replica.id == it.region.leader {
				l.Led = true
				l.Nodes[0], l.Nodes[i] = l.Nodes[i], l.Nodes[0]
				l.Storages[0], l.Storages[i] = l.Storages[i], l.Storages[0]
			}
		}
		l.Settled = l.Led && inSync && !it.region.demoting
		f(l)
	}
	return routeError(r.Table, it.err)
}
