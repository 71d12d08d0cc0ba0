package leases

import "time"

// grantedLeases tracks the leases that a node may still hold. The node's mutex guards it.
//
// A node holds one lease at a time, and each lease that it receives replaces the previous one, even
// if it is shorter. The node acknowledges its current lease in HeartbeatRequest.lease_sequence.
// Until a lease is acknowledged, the older leases must be assumed valid too.
type grantedLeases struct {
	// leases holds the leases granted to the node on its current data folder, and is never empty. A
	// lease is removed once a newer lease expires no earlier. So sequence numbers ascend, and
	// expiry times descend.
	leases []grantedLease
	// storageGeneration identifies the node's current data folder, and is valid if storageKnown is
	// true.
	//
	// otherStorageEnd is the latest expiry of a lease granted while the node used another folder. A
	// second process may still be running on that folder, so such a lease counts until it expires.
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

// startStream collapses all leases into the one that expires last, and gives it sequence 0. A new
// stream restarts the sequence numbers, so the old numbers are meaningless.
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
