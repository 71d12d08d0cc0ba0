package leases

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Node has the leases of one node. It is not safe for concurrent use.
type Node struct {
	grants grantedLeases
	// withheld holds the regions whose lease renewal is blocked.
	withheld map[metasrv.RegionID]withheldRegion
	// inheritedLeaseEnd is the latest expiry of any lease that the node may hold from a previous
	// metasrv leader.
	inheritedLeaseEnd time.Time
	// firstLeaseEnd is the expiry of the first lease that the current process has acknowledged to
	// this metasrv leader, or zero. That lease has replaced all earlier leases on its data folder.
	firstLeaseEnd time.Time
}

// NewNode returns the leases of a node that may hold a lease from a previous metasrv leader until
// inheritedEnd.
func NewNode(inheritedEnd time.Time) Node {
	return Node{grants: assumeLeaseUntil(inheritedEnd), inheritedLeaseEnd: inheritedEnd}
}

// Expiry returns the time by which all of the node's leases have expired.
func (n *Node) Expiry() time.Time { return n.grants.expiry() }

// InheritedExpiry returns the time by which the leases from previous metasrv leaders have expired.
func (n *Node) InheritedExpiry() time.Time { return n.inheritedLeaseEnd }

// BeginProcess records that the node has restarted. Its leases still count.
func (n *Node) BeginProcess() { n.firstLeaseEnd = time.Time{} }

// BeginStream discards the sequence numbers of the node's previous stream.
func (n *Node) BeginStream() {
	n.grants.startStream()
	for region, w := range n.withheld {
		w.stopping = false
		n.withheld[region] = w
	}
}

// Grant records a lease that starts at the arrival of the heartbeat with the given sequence number.
func (n *Node) Grant(sequence uint64, arrived time.Time, lease time.Duration) {
	n.grants.add(sequence, arrived.Add(timing.LeaseWithMargin(lease)))
}

// Acknowledge discards the leases older than the one that the node has acknowledged. sequence
// identifies the heartbeat that obtained this lease, or is 0 if there is none.
func (n *Node) Acknowledge(sequence uint64, lastBeat time.Time) {
	if sequence == 0 {
		return
	}
	n.grants.dropBefore(sequence)
	if n.firstLeaseEnd.IsZero() {
		n.firstLeaseEnd = n.grants.leases[0].until
	}
	end := n.Expiry()
	if end.Before(n.inheritedLeaseEnd) {
		n.inheritedLeaseEnd = end
	}
	for region, w := range n.withheld {
		end := end
		if w.stopping && w.sequence < sequence && lastBeat.After(n.grants.otherStorageEnd) {
			end = lastBeat
		}
		if end.Before(w.until) {
			w.until = end
			n.withheld[region] = w
		}
	}
}

// FolderLeaseEnd returns when the inherited leases on the node's current data folder expire. A
// process on another folder may hold a longer lease, but only for replicas that the report lacks.
func (n *Node) FolderLeaseEnd() time.Time {
	if !n.firstLeaseEnd.IsZero() && n.firstLeaseEnd.Before(n.inheritedLeaseEnd) {
		return n.firstLeaseEnd
	}
	return n.inheritedLeaseEnd
}

// SetStorage records the data folder that the node's registration names.
func (n *Node) SetStorage(record *storagepb.NodeRecord) {
	n.grants.setStorage(record.StorageGeneration, record.StorageGeneration > 0 || len(record.EarlierStorages) > 0)
}
