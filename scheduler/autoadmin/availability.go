package autoadmin

import (
	"time"

	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

const (
	// flapResetAfter is how long a datanode must stay up before its rejoin count is reset.
	flapResetAfter = time.Hour
	// A datanode is flapping once it has rejoined flapThreshold times in a row. It is then excluded
	// from balancing for flapBackoff. The backoff doubles with each further rejoin, up to a factor
	// of 16.
	flapThreshold = 3
	flapBackoff   = 2 * time.Minute
)

// nodeAvailability tracks the outages and restarts of a datanode in this term.
type nodeAvailability struct {
	// wasAvailable is true if the node has been available in this term. inOutage is true while it
	// is unavailable.
	wasAvailable, inOutage bool
	incarnation            uint64
	// rejoinedAt is when the node last came back from an outage or restart. rejoinCount counts
	// consecutive rejoins.
	rejoinedAt  time.Time
	rejoinCount int
	// spikedAt is when the node's utilisation last exceeded spikeUtilisation. overloadedAt is when
	// its read and write load last did so, regardless of CPU usage.
	spikedAt, overloadedAt time.Time
	// inferredSize is the node's size relative to a typical node, as estimated by
	// inferCapacityFromSpeed. It is 0 unless the node was classified as a smaller machine.
	inferredSize float64
	// unsettledSince is the time from which each plan has seen a jump of the node's load, or zero.
	unsettledSince time.Time
	// overloadedSince is when the current overload began, or zero.
	overloadedSince time.Time
	// overload is the latest diagnosis of that overload.
	overload health.Overload
}

// newAvailability starts tracking a node. A new metasrv leader has not seen earlier restarts, so in
// its first round the node's registration time counts as the last rejoin.
func newAvailability(record *storagepb.NodeRecord, firstRound bool, now time.Time) *nodeAvailability {
	p := &nodeAvailability{incarnation: record.GetIncarnation()}
	if at := record.GetRegisteredAtMs(); firstRound && at > 0 && !isFutureTimestamp(at, now) {
		p.rejoinedAt = time.UnixMilli(at)
	}
	return p
}

// update records whether the node is available. Until warmedUp is true, a node that was never
// available doesn't count as failed, because its first heartbeat may still arrive.
func (p *nodeAvailability) update(now time.Time, available, warmedUp bool, incarnation uint64) {
	if isFutureTimestamp(p.rejoinedAt.UnixMilli(), now) { // discard a timestamp from a skewed clock
		p.rejoinedAt, p.rejoinCount = time.Time{}, 0
	}
	if !available {
		p.inOutage = p.wasAvailable || warmedUp
		return
	}
	if p.inOutage || incarnation != p.incarnation {
		if now.Sub(p.rejoinedAt) >= flapResetAfter {
			p.rejoinCount = 0
		}
		p.rejoinedAt, p.rejoinCount = now, p.rejoinCount+1
	}
	p.wasAvailable, p.inOutage, p.incarnation = true, false, incarnation
}

// isFlapping reports whether the node is in backoff after repeated rejoins, and so must not receive
// replicas or leaders.
func (p *nodeAvailability) isFlapping(now time.Time) bool {
	return p.rejoinCount >= flapThreshold && now.Sub(p.rejoinedAt) < flapBackoff<<min(p.rejoinCount-flapThreshold, 4)
}
