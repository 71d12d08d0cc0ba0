package heartbeat

import "time"

// grants tracks the leases that a node may still hold. The node's mutex guards it.
//
// A node holds one lease at a time, and each lease that it receives replaces the previous one, even
// if it is shorter. The node acknowledges its current lease in HeartbeatRequest.lease_sequence.
// Until a lease is acknowledged, the older leases must be assumed valid too.
type grants struct {
	// leases holds the leases granted to the node on its current storage, and is never empty. It is
	// sorted by ascending sequence number and descending expiry, because add drops leases that a
	// newer lease outlasts.
	leases []grant
	// storage is the node's current storage generation, and is valid once known is true.
	// otherStorageEnd is the latest expiry of a lease granted to a process on a different storage.
	// That process may still be running, so the current process can't replace its lease.
	storage         uint64
	known           bool
	otherStorageEnd time.Time
}

// grant is the lease granted for one heartbeat of the current stream. Sequence 0 represents leases
// from earlier streams.
type grant struct {
	sequence uint64
	until    time.Time
}

// grantsUntil returns the grants of a node that is assumed to hold a lease until end.
func grantsUntil(end time.Time) grants { return grants{leases: []grant{{until: end}}} }

// end returns the time by which all of the node's leases have expired.
func (g *grants) end() time.Time {
	if end := g.leases[0].until; end.After(g.otherStorageEnd) {
		return end
	}
	return g.otherStorageEnd
}

// add records a lease that was granted for the heartbeat with the given sequence number.
func (g *grants) add(sequence uint64, until time.Time) {
	n := len(g.leases)
	sequence = max(sequence, g.leases[n-1].sequence) // the request may have arrived twice
	for n > 0 && !g.leases[n-1].until.After(until) {
		n--
	}
	g.leases = append(g.leases[:n], grant{sequence, until})
}

// dropBefore removes the leases older than the given sequence number, because the node has replaced
// them. It keeps at least one lease.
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

// setStorage records the node's current storage generation, which decreases if the node returns to
// an earlier disk. hadOtherStorage is true if the node has ever used a different storage.
func (g *grants) setStorage(generation uint64, others bool) {
	if g.known && generation != g.storage || !g.known && others {
		g.otherStorageEnd = g.end()
	}
	g.storage, g.known = generation, true
}
