package regionsim

import (
	"errors"
	"time"

	"github.com/metasrv/metasrv"
)

var errNoSpace = errors.New("no space left on device")

// mount restarts a datanode on a disk, and returns the disk that the node had before.
func (n *datanode) mount(d *disk) (before *disk) {
	n.kill()
	n.change(func() { before, n.disk = n.disk, d })
	n.start()
	return before
}

// backup returns a copy of the node's disk.
func (n *datanode) backup() (d *disk) {
	n.change(func() { d = n.disk.clone() })
	return d
}

// lose deletes the node's replica of a region.
func (n *datanode) lose(region uint64) {
	n.change(func() { delete(n.disk.replicas, region) })
	n.process.manager.Refresh(metasrv.RegionID(region))
}

// restartClosed restarts a datanode, which opens its replicas only when open is called.
func (n *datanode) restartClosed() (open func()) {
	n.kill()
	n.change(func() { n.openDelay = time.Hour })
	n.start()
	return func() {
		n.change(func() {
			for region := range n.process.opens {
				n.process.opens[region] = time.Now()
			}
		})
	}
}

// isolate cuts a datanode off from all other datanodes.
func (n *datanode) isolate() {
	n.change(func() {
		for _, other := range n.c.nodes {
			n.c.severed[pair(n.id, other.id)] = true
		}
	})
}

// replicaID returns the id of the node's replica of a region, or 0 if the node has none.
func (n *datanode) replicaID(region uint64) uint64 {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	if r := n.disk.replicas[region]; r != nil {
		return r.id
	}
	return 0
}

func (n *datanode) has(region uint64) bool { return n.replicaID(region) != 0 }

// hasLease reports whether the node leads a region under a lease.
func (n *datanode) hasLease(region uint64) bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.process.hasLease(region)
}

// leaseEnd returns the end of the last lease that the node got.
func (n *datanode) leaseEnd() time.Time {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.leased
}
