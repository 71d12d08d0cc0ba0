package client

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// maxRedirects is the number of redirects that a call follows before it backs off. The limit breaks
// redirect loops between members.
const maxRedirects = 4

// backoffGrowth is the multiplier of the exponential backoff.
const backoffGrowth = 1.25

// memberPicker chooses the member for each attempt of one call, and the backoff between attempts.
type memberPicker struct {
	members *memberTracker
	// target is the member to ask next.
	target string
	// failures counts the backoffs so far.
	failures  int
	redirects int
	// tried lists the members tried since the last backoff. responded is true if any of them
	// responded.
	tried     []string
	responded bool
	// unresponsive is the set of members that didn't respond. The call backs off before following a
	// redirect to one of them.
	unresponsive map[string]bool
	// mismatchErr is the first cluster mismatch error since the last backoff.
	mismatchErr error
}

// newPicker returns the member selection state for one call, starting at the given target.
func (m *memberTracker) newPicker(at routingPolicy) *memberPicker {
	w := &memberPicker{members: m}
	switch at {
	case targetRoundRobin:
		w.target = m.nextAddrExcept("")
	case targetNearest:
		w.target = m.nearestAddr()
	default:
		w.target = m.leaderOrNextAddr()
	}
	return w
}

// checkClusterMismatch records a cluster mismatch, if err is one. It returns an error if retrying
// is pointless: every configured endpoint belongs to another cluster, and no other member responds.
func (w *memberPicker) checkClusterMismatch(v retryDecision, err error) error {
	if v.action == skipForeignCluster {
		w.members.markForeignCluster(w.target)
		if w.mismatchErr == nil {
			w.mismatchErr = err
		}
	}
	if w.mismatchErr == nil || w.responded || v.action == followRedirect || !w.members.allEndpointsInForeignCluster() {
		return nil
	}
	if w.members.peekAddr(append(w.tried, w.target), true) != "" {
		return nil
	}
	return w.mismatchErr
}

// advanceAfterFailure selects the next target after a failed attempt, and returns how long to wait
// before trying it.
func (w *memberPicker) advanceAfterFailure(v retryDecision) time.Duration {
	failed := w.target
	// Try another member if the redirect target is unreachable, or is the address just tried. A
	// redirect to the same address means that the connection leads to the wrong member: see
	// needsRedial.
	if v.action == followRedirect && (v.leader == failed || !w.members.shouldFollowRedirect(v.leader)) {
		v.action = tryAnotherMember
	}
	switch v.action {
	case followRedirect:
		w.members.setLeader(v.leader)
		w.markTried()
		w.target = v.leader
		if w.redirects++; w.redirects <= maxRedirects && !w.unresponsive[v.leader] {
			return v.delay
		}
		if w.redirects > maxRedirects {
			w.members.forgetLeader(v.leader)
			w.target = w.members.nextAddrExcept(failed)
		}
	case tryAnotherMember, skipForeignCluster:
		w.members.forgetLeader(failed)
		w.markFailed(v)
		// Try every member once before backing off, so that one unavailable member doesn't delay
		// the call.
		if w.target = w.members.pickAddr(w.tried, !w.responded); w.target != "" {
			return v.delay
		}
		w.target = failed
		if other := w.members.pickAddr([]string{failed}, !w.responded); other != "" {
			w.target = other
		}
	}
	if v.action != retrySameMember {
		w.members.requestRefresh()
	}
	w.redirects, w.tried, w.responded, w.mismatchErr = 0, nil, false, nil
	return max(v.delay, w.backoff())
}

// markTried records that the current target has been tried.
func (w *memberPicker) markTried() {
	if !slices.Contains(w.tried, w.target) {
		w.tried = append(w.tried, w.target)
	}
}

// markFailed records that the target could not serve the call.
func (w *memberPicker) markFailed(v retryDecision) {
	w.markTried()
	if v.action == skipForeignCluster {
		return
	}
	w.members.markFailed(w.target, v.noResponse)
	w.responded = w.responded || !v.noResponse
	if v.outcomeUnknown {
		if w.unresponsive == nil {
			w.unresponsive = map[string]bool{}
		}
		w.unresponsive[w.target] = true
	}
}

// backoff returns the delay before the next attempt. It grows by 25 % each time, from MinBackoff to
// MaxBackoff, so a call resumes within about T/4 after an outage of length T. Jitter shortens it by
// up to half, so that clients don't retry in lockstep.
func (w *memberPicker) backoff() time.Duration {
	pause := w.members.maxBackoff
	if p := float64(w.members.minBackoff) * math.Pow(backoffGrowth, float64(w.failures)); p < float64(pause) {
		pause = time.Duration(p)
	}
	w.failures++
	return pause/2 + rand.N(pause/2+1)
}

// reset resets the backoff and the failure history after the target has responded.
func (w *memberPicker) reset() {
	w.failures, w.redirects, w.tried, w.responded, w.unresponsive, w.mismatchErr = 0, 0, nil, false, nil, nil
}
