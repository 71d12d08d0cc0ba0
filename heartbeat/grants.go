package heartbeat

import "time"

// grantedLeases tracks the leases that a node may still hold. The node's mutex guards it.
//
// A node holds one lease at a time, and each lease that it receives replaces the previous one, even
// if it is shorter. The node acknowledges its current lease in HeartbeatRequest.lease_sequence.
// Until a lease is acknowledged, the older leases must be assumed valid too.
type grantedLeases struct {
	// leases holds the leases granted to the node on its current storage, and is never empty. It is
	// sorted by ascending sequence number and descending expiry, because add drops leases that a
	// newer lease outlasts.
	leases []grantedLease
	// storageGeneration is the node's current storage generation, and is valid once storageKnown is
	// true. otherStorageEnd is the latest expiry of a lease granted to a process on a different
	// storage. That process may still be running, so the current process can't replace its lease.
	storageGeneration uint64
	storageKnown      bool
	otherStorageEnd   time.Time
}

// grantedLease is the lease granted for one heartbeat of the current stream. Sequence 0 represents
// leases from earlier streams.
type grantedLease struct {
	sequence uint64
	until    time.Time
}

// assumeLeaseUntil returns the grants of a node that is assumed to hold a lease until end.
func assumeLeaseUntil(end time.Time) grantedLeases {
	return grantedLeases{leases: []grantedLease{{until: end}}}
}

// expiry returns the time by which all of the node's leases have expired.
func (g *grantedLeases) expiry() time.Time {
	if end := g.leases[0].until; end.After(g.otherStorageEnd) {
		return end
	}
	return g.otherStorageEnd
}

// add records a lease that was granted for the heartbeat with the given sequence number.
func (g *grantedLeases) add(sequence uint64, until time.Time) {
	n := len(g.leases)
	sequence = max(sequence, g.leases[n-1].sequence) // the request may have arrived twice
	for n > 0 && !g.leases[n-1].until.After(until) {
		n--
	}
	g.leases = append(g.leases[:n], grantedLease{sequence, until})
}

// dropBefore removes the leases older than the given sequence number, because the node has replaced
// them. It keeps at least one lease.
func (g *grantedLeases) dropBefore(sequence uint64) {
	for len(g.leases) > 1 && g.leases[0].sequence < sequence {
		g.leases = g.leases[1:]
	}
}

// startStream keeps only the longest lease, because sequence numbers restart on a new stream.
func (g *grantedLeases) startStream() {
	g.leases = g.leases[:1]
	g.leases[0].sequence = 0
}

// setStorage records the node's current storage generation, which decreases if the node returns to
// an earlier disk. hadOtherStorage is true if the node has ever used a different storage.
func (g *grantedLeases) setStorage(generation uint64, hadOtherStorage bool) {
	if g.storageKnown && generation != g.storageGeneration || !g.storageKnown && hadOtherStorage {
		g.otherStorageEnd = g.expiry()
	}
	g.storageGeneration, g.storageKnown = generation, true
}
