package autoadmin

import (
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

const (
	// steadyAfter is how long a datanode must stay up before its rejoin count is reset.
	steadyAfter = time.Hour
	// A flapping datanode, which has rejoined flapThreshold times in a row, is excluded from
	// balancing for flapBackoff. The backoff doubles with each further rejoin, up to a factor of
	// 16.
	flapThreshold = 3
	flapBackoff   = 2 * time.Minute
)

// availability tracks the outages and restarts of a datanode in this term.
type availability struct {
	// wasAvailable is true if the node has been available in this term. inOutage is true while it
	// is unavailable.
	seen, away  bool
	incarnation uint64
	// rejoinedAt is when the node last came back from an outage or restart. rejoinCount counts
	// consecutive rejoins.
	returned time.Time
	returns  int
	// spikedAt is when the node's utilisation last exceeded spikeLevel. overloadedAt is the same
	// for the reported load alone, ignoring CPU usage.
	spiked, overloaded time.Time
	// size is the relative speed at which sizeBySpeed last classified the node as a smaller
	// machine, or 0 if it never did.
	size float64
}

// newAvailability starts tracking a node. In the first round of a term, it uses the registration
// time as the last rejoin, because the node may have restarted just before the term.
func newAvailability(record *storagepb.NodeRecord, firstRound bool, now time.Time) *availability {
	p := &availability{incarnation: record.GetIncarnation()}
	if at := record.GetRegisteredAtMs(); firstRound && at > 0 && !isFuture(at, now) {
		p.returned = time.UnixMilli(at)
	}
	return p
}

// update records whether the node is available. Until warmedUp is true, a node that was never
// available doesn't count as failed, because its first heartbeat may still arrive.
func (p *availability) update(now time.Time, available, warmedUp bool, incarnation uint64) {
	if isFuture(p.returned.UnixMilli(), now) { // discard a timestamp from a skewed clock
		p.returned, p.returns = time.Time{}, 0
	}
	if !available {
		p.away = p.seen || warmedUp
		return
	}
	if p.away || incarnation != p.incarnation {
		if now.Sub(p.returned) >= steadyAfter {
			p.returns = 0
		}
		p.returned, p.returns = now, p.returns+1
	}
	p.seen, p.away, p.incarnation = true, false, incarnation
}

// isFlapping reports whether the node is in backoff after repeated rejoins, and so must not receive
// replicas or leaders.
func (p *availability) isFlapping(now time.Time) bool {
	return p.returns >= flapThreshold && now.Sub(p.returned) < flapBackoff<<min(p.returns-flapThreshold, 4)
}
