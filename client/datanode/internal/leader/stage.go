package leader

import (
	"fmt"
	"math"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// A follower stages a write while its leader is still syncing it: the write goes to the follower's
// disk, but is no part of its log. The usual request follows the leader's sync, and needs no sync
// on the follower. So a staged write is like a request in flight, which a restart of the follower
// delivers.

// Offer returns a Progress for each follower that may stage the write that the leader is about to
// store. The write follows the log, and ends with the entry last. Append must follow.
func (l *Leader) Offer(last uint64) (offers []Progress) {
	for _, f := range l.followers {
		if f.stageToken == 0 || !f.inSync() || !f.idle() || f.match != (Position{l.epoch, l.last}) {
			continue
		}
		p := f.Progress()
		p.Route.FollowerIncarnation = f.incarnation
		p.Route.StageToken = f.stageToken
		p.Route.LogSequence = new(last)
		p.Route.VerifiedSequence = new(uint64(math.MaxUint64)) // for a follower of an earlier release
		offers = append(offers, p)
		l.offered = last
	}
	return offers
}

// checkOfferWasStored ends the leadership if the log lacks the last offer after w. The next write
// would otherwise get the same positions.
func (l *Leader) checkOfferWasStored(w Write) {
	if w.LogEnd < l.offered {
		l.out.Resign = fmt.Errorf("region %s: the region leader could not store write %d, which its followers may have: %w", l.region, l.offered, w.Err)
	}
}

// Staging is what the process of a follower knows about its staged write.
type Staging struct {
	// comparisons counts the requests of unverified leaders that the process has followed.
	comparisons uint64
	// last is the last entry that may be staged in the stored epoch, or 0.
	last uint64
}

// Token returns the Ack.stage_token of the process.
func (s *Staging) Token() uint64 { return s.comparisons + 1 }

// Begin reports whether the process may stage the write that route announces. The log ends at end,
// and the replica follows in the given epoch.
func (s *Staging) Begin(route *datanodepb.Route, epoch uint64, end Position) bool {
	if route.GetStageToken() != s.Token() || route.GetLeaderEpoch() != epoch || end.Epoch != epoch || route.GetLogSequence() <= end.Seq {
		return false
	}
	s.last = route.GetLogSequence()
	return true
}

// Follow returns the last staged entry if the sender of route has lost it, as in a power failure.
// The replica must then refuse the request, and the leader resigns. Otherwise Follow returns 0.
//
// A restarted leader may have lost a write whose offer is still in flight. So its request ends the
// token that its earlier process has got.
func (s *Staging) Follow(route *datanodepb.Route, epoch uint64, end Position) (lost uint64) {
	if route.VerifiedSequence != nil {
		return 0
	}
	s.comparisons++
	if route.GetLeaderEpoch() == epoch && s.last > max(end.Seq, route.GetLogSequence()) {
		return s.last
	}
	return 0
}

// Clear notes that the staged write is removed. That must precede each new epoch.
func (s *Staging) Clear() { s.last = 0 }
