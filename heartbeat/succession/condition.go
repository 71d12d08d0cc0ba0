package succession

// Condition describes whether a replica can currently serve its region. It is derived from
// heartbeats, and is not persisted.
type Condition uint8

const (
	// Reachable replicas are on a live node and can serve.
	Reachable Condition = iota
	// Silent replicas are on a node that sends no heartbeats but may still have a lease.
	Silent
	// Failed replicas are on a silent node whose lease has expired. They can't serve until
	// heartbeats resume.
	Failed
	// Down replicas are on a node that has been silent for so long that failover does not wait for
	// it.
	Down
	// Opening replicas are on a live node that has not opened them yet. They can't serve, and
	// failover waits for them.
	Opening
	// Unable replicas were elected leader, but didn't start leading in time. Their node is live,
	// and they have all rows.
	Unable
	// Absent replicas have been missing from their live node for so long that failover does not
	// wait for them.
	Absent
	// SetBack replicas are on a disk that was restored to an earlier state. They lack acknowledged
	// rows.
	SetBack
	// OtherStorage replicas are lost, because their node has switched to a different data folder.
	OtherStorage
	// Removed replicas are on a node that was removed from the cluster. Its id is never used again.
	Removed
	// Unleased replicas are on a node that doesn't use leases. metasrv never moves regions to or
	// from such a node.
	Unleased
	// UnleasedSilent replicas are on a node that doesn't use leases and has stopped sending
	// heartbeats.
	UnleasedSilent
	// GroupSilent replicas are on a group member that has stopped sending heartbeats. The group's
	// writer election handles the failover.
	GroupSilent
)

// mayServe reports whether a replica in this condition may still take part in acknowledging writes.
func (c Condition) mayServe() bool { return c <= Silent || c >= Unleased }

// MayLead reports whether a region leader in this condition may serve its region.
func (c Condition) MayLead() bool { return c == Reachable || c == Silent || c == Unleased }

// Gone reports whether the replica is not expected to return with its data, so that failover
// needn't wait for it.
func (c Condition) Gone() bool {
	return c == Absent || c == SetBack || c == OtherStorage || c == Removed
}

// MayReturnSoon reports whether the replica may soon return with its data, so that an unclean
// failover must wait.
func (c Condition) MayReturnSoon() bool { return c != Down && !c.Gone() }
