package heartbeat

import "time"

// grants has the leases that the processes of a node may hold, as far as this metasrv leader knows.
// The node's mutex guards it.
//
// A node holds one lease at a time. Each lease that it takes replaces the previous one, even if the
// new lease is shorter. Each request of the node names the earlier request for which it got its
// current lease (HeartbeatRequest.lease_sequence). Until the node names a lease there, the leases
// before it count, too.
type grants struct {
	// leases has the leases for the node's current storage, at least one. Their sequence numbers
	// ascend, and their ends descend: a lease is dropped when a later request gets a lease that
	// outlasts it.
	leases []grant
	// storage is the generation of the node's current storage. known is true if a process of the
	// node has connected in this term. otherStorageEnd is the end of the last lease that a process
	// on other storage may hold. That process may still run, and the current one doesn't know its
	// leases.
	storage         uint64
	known           bool
	otherStorageEnd time.Time
}

// grant is a lease for one request of the node's current stream. A sequence of 0 stands for all
// requests before that stream.
type grant struct {
	sequence uint64
	until    time.Time
}

// grantsUntil returns the grants of a node whose leases are unknown, but have ended at the given
// time.
func grantsUntil(end time.Time) grants { return grants{leases: []grant{{until: end}}} }

// end returns the end of the last lease.
func (g *grants) end() time.Time {
	if end := g.leases[0].until; end.After(g.otherStorageEnd) {
		return end
	}
	return g.otherStorageEnd
}

// add records a lease for a request of the current stream.
func (g *grants) add(sequence uint64, until time.Time) {
	n := len(g.leases)
	sequence = max(sequence, g.leases[n-1].sequence) // the request may have arrived twice
	for n > 0 && !g.leases[n-1].until.After(until) {
		n--
	}
	g.leases = append(g.leases[:n], grant{sequence, until})
}

// dropBefore removes the leases with a sequence number below by, because the node has replaced
// them.
func (g *grants) dropBefore(by uint64) {
	for len(g.leases) > 1 && g.leases[0].sequence < by {
		g.leases = g.leases[1:]
	}
}

// startStream keeps only the longest lease, because sequence numbers restart on a new stream.
func (g *grants) startStream() {
	g.leases = g.leases[:1]
	g.leases[0].sequence = 0
}

// setStorage records the storage generation of the node's current process. others is true if the
// node has had other storage before. The generation may fall, because a node can come back with
// earlier storage.
func (g *grants) setStorage(generation uint64, others bool) {
	if g.known && generation != g.storage || !g.known && others {
		g.otherStorageEnd = g.end()
	}
	g.storage, g.known = generation, true
}
