package autoadmin

import (
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

const (
	// steadyAfter is how long a datanode must stay up until its count of returns is reset.
	steadyAfter = time.Hour
	// A datanode is excluded for flapBackoff after it has come back flapThreshold times in a row.
	// The backoff doubles with each further return, up to a factor of 16.
	flapThreshold = 3
	flapBackoff   = 2 * time.Minute
)

// availability tracks the outages and restarts of a datanode in this term.
type availability struct {
	// seen is true if the node has been available in this term. away is true during an outage.
	seen, away  bool
	incarnation uint64
	// returned is when the node last came back. returns counts its consecutive returns.
	returned time.Time
	returns  int
	// spiked is when the node's utilisation last exceeded spikeLevel. overloaded is when its
	// reported load did, regardless of CPU usage.
	spiked, overloaded time.Time
	// size is the node's speed when sizeBySpeed last classified it as a smaller machine, or 0.
	size float64
}

// newAvailability starts to track a node. In the first round of a term, the node's registration
// counts as its last return, because the node may have restarted just before the term.
func newAvailability(record *storagepb.NodeRecord, firstRound bool, now time.Time) *availability {
	p := &availability{incarnation: record.GetIncarnation()}
	if at := record.GetRegisteredAtMs(); firstRound && at > 0 && !isFuture(at, now) {
		p.returned = time.UnixMilli(at)
	}
	return p
}

// update records whether a node is available. Until settled is true, a node that was never
// available doesn't count as away, because its first heartbeat may still come.
func (p *availability) update(now time.Time, current, settled bool, incarnation uint64) {
	if isFuture(p.returned.UnixMilli(), now) { // the clock was ahead
		p.returned, p.returns = time.Time{}, 0
	}
	if !current {
		p.away = p.seen || settled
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

// isFlapping reports whether the node has come back so often that it should get no replicas or
// leaders yet.
func (p *availability) isFlapping(now time.Time) bool {
	return p.returns >= flapThreshold && now.Sub(p.returned) < flapBackoff<<min(p.returns-flapThreshold, 4)
}
