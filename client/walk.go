package client

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// maxHops is the number of redirects that a call follows before it backs off. It breaks redirect
// loops between members.
const maxHops = 4

// backoffGrowth is the multiplier of the exponential backoff.
const backoffGrowth = 1.25

// walk chooses the member for each attempt of one call, and the backoff between attempts.
type walk struct {
	members *members
	// target is the member to ask next.
	target string
	// failures counts the backoffs so far.
	failures int
	hops     int
	// asked lists the members tried since the last backoff. responded is true if any of them
	// responded.
	asked     []string
	responded bool
	// silent is the set of members that didn't respond. The call backs off before following a
	// redirect to one of them.
	silent map[string]bool
	// foreign is the first cluster mismatch error since the last backoff.
	foreign error
}

// walk returns the member selection state for one call, starting at the given target.
func (m *members) walk(at firstTarget) *walk {
	w := &walk{members: m}
	switch at {
	case firstRoundRobin:
		w.target = m.rotate("")
	case firstNearest:
		w.target = m.nearest()
	default:
		w.target = m.leaderOrNext()
	}
	return w
}

// mismatch records a cluster mismatch, if err is one. It returns an error if retrying is pointless:
// every configured endpoint belongs to another cluster, and no other member responds.
func (w *walk) mismatch(v retryDecision, err error) error {
	if v.action == otherCluster {
		w.members.markForeign(w.target)
		if w.foreign == nil {
			w.foreign = err
		}
	}
	if w.foreign == nil || w.responded || v.action == followRedirect || !w.members.allForeign() {
		return nil
	}
	if w.members.best(append(w.asked, w.target), true) != "" {
		return nil
	}
	return w.foreign
}

// next selects the next target after a failed attempt, and returns how long to wait before trying
// it.
func (w *walk) next(v retryDecision) time.Duration {
	failed := w.target
	// Don't follow a redirect to an unreachable address or back to the same address. The latter
	// means that the connection leads to the wrong member: see needsRedial.
	if v.action == followRedirect && (v.leader == failed || !w.members.reachable(v.leader)) {
		v.action = tryAnother
	}
	switch v.action {
	case followRedirect:
		w.members.setLeader(v.leader)
		w.addAsked()
		w.target = v.leader
		if w.hops++; w.hops <= maxHops && !w.silent[v.leader] {
			return v.delay
		}
		if w.hops > maxHops {
			w.members.forgetLeader(v.leader)
			w.target = w.members.rotate(failed)
		}
	case tryAnother, otherCluster:
		w.members.forgetLeader(failed)
		w.markFailed(v)
		// Try every member once before backing off, so that one unavailable member doesn't delay
		// the call.
		if w.target = w.members.pick(w.asked, !w.responded); w.target != "" {
			return v.delay
		}
		w.target = failed
		if other := w.members.pick([]string{failed}, !w.responded); other != "" {
			w.target = other
		}
	}
	if v.action != retrySame {
		w.members.onAllFailed()
	}
	w.hops, w.asked, w.responded, w.foreign = 0, nil, false, nil
	return max(v.delay, w.backoff())
}

// addAsked records that the current target has been tried.
func (w *walk) addAsked() {
	if !slices.Contains(w.asked, w.target) {
		w.asked = append(w.asked, w.target)
	}
}

// markFailed records that the target could not serve the call.
func (w *walk) markFailed(v retryDecision) {
	w.addAsked()
	if v.action == otherCluster {
		return
	}
	w.members.failed(w.target, v.silent)
	w.responded = w.responded || !v.silent
	if v.unknown {
		if w.silent == nil {
			w.silent = map[string]bool{}
		}
		w.silent[w.target] = true
	}
}

// backoff returns the delay before the next attempt. It grows by 25 % each time, from MinBackoff to
// MaxBackoff, so a call resumes within about T/4 after an outage of length T. Jitter shortens it by
// up to half, so that clients don't retry in lockstep.
func (w *walk) backoff() time.Duration {
	pause := w.members.maxBackoff
	if p := float64(w.members.minBackoff) * math.Pow(backoffGrowth, float64(w.failures)); p < float64(pause) {
		pause = time.Duration(p)
	}
	w.failures++
	return pause/2 + rand.N(pause/2+1)
}

// restart resets the backoff and the failure history after the target has responded.
func (w *walk) restart() {
	w.failures, w.hops, w.asked, w.responded, w.silent, w.foreign = 0, 0, nil, false, nil, nil
}
