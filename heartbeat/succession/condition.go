package succession

// Condition says whether a replica can serve its region now. It is not part of the state.
type Condition uint8

const (
	// Reachable replicas are on a live node and can serve.
	Reachable Condition = iota
	// Silent replicas are on a node that sends no heartbeats but may still have a lease.
	Silent
	// Failed replicas are on a silent node without a lease. They can't serve until the node is
	// heard again.
	Failed
	// Down replicas are on a node that has been silent for so long that failover does not wait for
	// it.
	Down
	// Opening replicas are on a live node that has not opened them yet. They can't serve, and
	// failover waits for them.
	Opening
	// Unable replicas lead their region and have all its rows, but their live node has not started
	// to lead. It was told to long ago.
	Unable
	// Absent replicas are on a live node that has lacked them for so long that failover does not
	// wait for them.
	Absent
	// SetBack replicas are on a disk that was restored to an earlier state. They lack acknowledged
	// rows.
	SetBack
	// OtherStorage replicas are lost, because they were on other storage than their node has now.
	OtherStorage
	// Removed replicas are on a node that was removed from the cluster. Its id is never used again.
	Removed
	// Unleased replicas are on a node that keeps no leases. metasrv neither takes regions from such
	// a node nor gives it any.
	Unleased
	// UnleasedSilent replicas are on a node that keeps no leases and sends no heartbeats.
	UnleasedSilent
	// GroupSilent replicas are on a silent node of a group. The group gets a new writer.
	GroupSilent
)

// serves reports whether a replica in this condition may acknowledge writes, or may be needed for
// that.
func (c Condition) serves() bool { return c <= Silent || c >= Unleased }

// MayLead reports whether a region leader in this condition may serve its region.
func (c Condition) MayLead() bool { return c == Reachable || c == Silent || c == Unleased }

// Gone reports whether failover never waits for a replica in this condition, because it will not
// come back unchanged.
func (c Condition) Gone() bool {
	return c == Absent || c == SetBack || c == OtherStorage || c == Removed
}

// IsWaitedFor reports whether a replica in this condition may soon come back unchanged.
func (c Condition) IsWaitedFor() bool { return c != Down && !c.Gone() }
