package heartbeat

import "sync/atomic"

// Counters count events of all terms of a member. They only rise.
type Counters struct {
	// Beats counts requests. Lines counts the replicas that were reported in them.
	Beats, Lines atomic.Uint64
	// Superseded counts requests that got no response, because a newer request of the node had
	// already arrived.
	Superseded atomic.Uint64
	// Mismatches counts requests whose digest differs from the digest of the reports that metasrv
	// has.
	Mismatches atomic.Uint64
	// Implausible counts requests of which stats were dropped.
	Implausible atomic.Uint64
	// FullAsked counts responses that asked for a full report.
	FullAsked atomic.Uint64
	// Grants counts leases that are based on compared reports. Presumed counts leases that are
	// based on the digest alone.
	Grants, Presumed atomic.Uint64
	// Refused counts region leaders that got no lease, because the state says otherwise. Withheld
	// counts region leaders that got no lease, because their leadership was being taken away.
	Refused, Withheld atomic.Uint64
}
