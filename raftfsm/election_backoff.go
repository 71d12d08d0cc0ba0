package raftfsm

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Members that lack processor time take each other for dead, and no new leader fares better. So
// each member counts its false timeouts, and lengthens its timeouts if they recur. A timeout was
// false if:
//
//   - the leader that this member has just given up responds to its pre-vote;
//   - this member lost the leadership without a transfer, and a majority soon has a leader again;
//   - the response to a pre-vote arrives after the election timeout, and there is still no leader.
//
// Each case needs a member that was slow but alive. So kills, transfers, cuts and a lost majority
// don't count. election_fast.go always uses the configured timeout.
//
// The default timeout lets TCP retransmit one heartbeat between near members. Between far ones,
// both the heartbeat and its retransmission take longer, so the timeout grows with the round trip.

const (
	// toleratedFalseTimeouts don't change the election timeout. Each further one doubles it, up to
	// maxBackoffDoublings times.
	toleratedFalseTimeouts, maxBackoffDoublings = 2, 3
	// maxElectionBackoff caps the time that is added to the timeouts. Twice this time must be less
	// than transferGracePeriod, because a leadership transfer may take two election timeouts.
	maxElectionBackoff = 2 * time.Second
	// backoffDecayInterval is the time without a false timeout after which one is forgotten.
	backoffDecayInterval = time.Minute
	// falseTimeoutWindow is how long after the loss of a leader that loss can turn out to be false.
	falseTimeoutWindow = 10 * time.Second
	// roundTripsPerTimeout is the number of round trips that are added to the default timeout, in
	// steps of distanceTimeStep.
	roundTripsPerTimeout, distanceTimeStep = 5, 100 * time.Millisecond
)

// electionBackoff lengthens raft's timeouts while elections keep failing.
type electionBackoff struct {
	id     string
	timing Timing
	log    *slog.Logger
	group  *raftGroup
	links  *linkMonitor
	// transfers counts the running transfers of this member's leadership.
	transfers atomic.Int32

	mu sync.Mutex
	// leader is the current leader, or empty. lostLeader is the leader that this member gave up at
	// lostAt, unless that loss has been counted or was a transfer.
	leader, lostLeader raft.ServerID
	lostAt             time.Time
	// falseTimeouts was last raised or lowered at changedAt.
	falseTimeouts int
	changedAt     time.Time
	// distanceTime is the time that far members need beyond the default timeout.
	distanceTime time.Duration
}

// observeRaft subscribes to leader changes and to the responses to pre-votes.
func (b *electionBackoff) observeRaft() {
	b.group.trans.SetPreVoteObserver(b.observePreVote)
	b.group.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if change, is := o.Data.(raft.LeaderObservation); is {
			b.observeLeader(change.LeaderID)
		}
		return false
	}))
}

// observeLeader records a new leader, or the loss of the leader if id is empty.
func (b *electionBackoff) observeLeader(id raft.ServerID) {
	wasCut := b.links.wasCutFrom(id)
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case id == "" && b.transfers.Load() == 0:
		b.lostLeader, b.lostAt = b.leader, time.Now()
	case id != "" && !wasCut && b.hasJustLostLocked(raft.ServerID(b.id)):
		b.countFalseTimeoutLocked()
	}
	b.leader = id
}

// observePreVote records that a member has responded to a pre-vote.
func (b *electionBackoff) observePreVote(from raft.ServerID, took time.Duration) {
	if took > b.timing.Election+2*maxElectionBackoff || b.links.wasCutFrom(from) {
		return // the member was away, and no backoff would have waited for it
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hasJustLostLocked(from) || b.leader == "" && took > b.timeoutLocked() {
		b.countFalseTimeoutLocked()
	}
}

func (b *electionBackoff) hasJustLostLocked(leader raft.ServerID) bool {
	return b.lostLeader == leader && time.Since(b.lostAt) < falseTimeoutWindow
}

func (b *electionBackoff) countFalseTimeoutLocked() {
	b.lostLeader = ""
	if time.Since(b.changedAt) >= b.timeoutLocked() { // late responses arrive in bursts
		b.setFalseTimeoutsLocked(min(b.falseTimeouts+1, toleratedFalseTimeouts+maxBackoffDoublings))
	}
}

// decay forgets one false timeout if there has been none for backoffDecayInterval.
func (b *electionBackoff) decay() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.falseTimeouts > 0 && time.Since(b.changedAt) >= backoffDecayInterval {
		b.setFalseTimeoutsLocked(b.falseTimeouts - 1)
	}
}

// setFalseTimeoutsLocked sets the count, and gives raft the timeouts that follow from it.
func (b *electionBackoff) setFalseTimeoutsLocked(count int) {
	before := b.timeoutLocked()
	b.falseTimeouts, b.changedAt = count, time.Now()
	switch timeout := b.applyLocked(before); {
	case timeout > before:
		b.log.Warn("elections keep failing because members respond late, so this member raises its election timeout. Check their processors and network",
			"election_timeout", timeout, "configured", b.timing.Election)
	case timeout < before:
		b.log.Info("elections have stopped failing, so this member lowers its election timeout", "election_timeout", timeout, "configured", b.timing.Election)
	}
}

// setRoundTrip adapts the timeouts to the round trip between the members.
func (b *electionBackoff) setRoundTrip(roundTrip time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	needed := roundTripsPerTimeout * roundTrip
	if (needed - b.distanceTime).Abs() < distanceTimeStep*3/4 {
		return
	}
	before := b.timeoutLocked()
	b.distanceTime = needed.Round(distanceTimeStep)
	if timeout := b.applyLocked(before); timeout != before {
		b.log.Info("this member adapts its election timeout to the round trip between the members", "election_timeout", timeout, "round_trip", roundTrip)
	}
}

// applyLocked gives raft the current timeouts, if they differ from before. It returns the election
// timeout that is in effect.
func (b *electionBackoff) applyLocked(before time.Duration) time.Duration {
	timeout := b.timeoutLocked()
	if timeout == before {
		return before
	}
	added := timeout - b.timing.Election
	if err := b.group.setTimeouts(b.timing.Heartbeat+added, timeout, b.timing.LeaderLease+added); err != nil {
		b.log.Warn("the election timeout can't be changed", "error", err)
		return before
	}
	return timeout
}

func (b *electionBackoff) timeoutLocked() time.Duration {
	doublings := max(0, b.falseTimeouts-toleratedFalseTimeouts)
	timeout := b.timing.Election << doublings
	if b.distanceTime > 0 {
		timeout = max(timeout, DefaultTiming().Election+b.distanceTime)
	}
	return min(timeout, b.timing.Election+maxElectionBackoff)
}
