package autoadmin

import (
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

const (
	// steadyAfter is the time after its last return from which on a datanode counts as steady.
	steadyAfter = time.Hour
	// A datanode is left alone for flapRest after its third return in a row. The time doubles with
	// each further return, up to 16 times.
	flapsFrom = 3
	flapRest  = 2 * time.Minute
)

// presence says how a datanode has come and gone in this term.
type presence struct {
	// seen says that the node has taken part, and away that it has stopped to.
	seen, away  bool
	incarnation uint64
	// returned is when the node last came back. returns counts how often it has in a row.
	returned time.Time
	returns  int
	// spiked is when the utilisation of the node was last above spikeLevel, and overloaded when its
	// load alone was.
	spiked, overloaded time.Time
	// size is the speed with which the node was last found to be a smaller machine, or 0.
	size float64
}

// newPresence returns the presence of a node that this term sees for the first time. A node that
// has registered before the term's first round may have restarted, which the term could not see. So
// its registration counts as its return.
func newPresence(record *storagepb.NodeRecord, firstRound bool, now time.Time) *presence {
	p := &presence{incarnation: record.GetIncarnation()}
	if at := record.GetRegisteredAtMs(); firstRound && at > 0 && !isFuture(at, now) {
		p.returned = time.UnixMilli(at)
	}
	return p
}

// follow notes whether a node takes part. While settled is false, a node that has never taken part
// may only be unheard.
func (p *presence) follow(now time.Time, present, settled bool, incarnation uint64) {
	if isFuture(p.returned.UnixMilli(), now) { // the clock was ahead
		p.returned, p.returns = time.Time{}, 0
	}
	if !present {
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

// flaps reports whether the node has returned so often that it would only lose again what it gets.
func (p *presence) flaps(now time.Time) bool {
	return p.returns >= flapsFrom && now.Sub(p.returned) < flapRest<<min(p.returns-flapsFrom, 4)
}
