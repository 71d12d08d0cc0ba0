package nodes

import "sync/atomic"

// Counters holds a member's heartbeat metrics. They are cumulative across raft terms.
type Counters struct {
	// Beats counts heartbeat requests. Lines counts the replica reports in them.
	Beats, Lines atomic.Uint64
	// Superseded counts requests that got no response, because a newer request of the node had
	// already arrived.
	Superseded atomic.Uint64
	// Mismatches counts heartbeats whose replica digest differs from the digest computed by
	// metasrv.
	Mismatches atomic.Uint64
	// Implausible counts heartbeats with stats that were discarded as implausible.
	Implausible atomic.Uint64
	// FullAsked counts responses that asked for a full report.
	FullAsked atomic.Uint64
	// Grants counts leases granted after comparing the replica list. Presumed counts leases granted
	// on a matching digest alone.
	Grants, Presumed atomic.Uint64
	// Refused counts region leases denied because the reported leader doesn't match the replicated
	// state. Withheld counts region leases denied because the leader was being replaced.
	Refused, Withheld atomic.Uint64
}
