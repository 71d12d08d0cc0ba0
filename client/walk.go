package client

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// maxHops is the number of redirects that a call follows before it pauses. Two members may each
// name the other one as the metasrv leader.
const maxHops = 4

// backoffGrowth is the factor between two successive pauses of a call.
const backoffGrowth = 1.25

// walk chooses the member for each attempt of one call, and the backoff between attempts.
type walk struct {
	members *members
	// target is the member to ask next.
	target string
	// failures counts the pauses so far.
	failures int
	hops     int
	// asked has the members that could not serve the call since the last pause. responded is true
	// if at least one of them gave a response.
	asked     []string
	responded bool
	// silent has the members that gave no response. The call pauses before it follows a redirect to
	// one of them.
	silent map[string]bool
	// foreign is the first error from a member of another cluster since the last pause.
	foreign error
}

// walk returns a walk that begins at the selected member.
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

// mismatch records the error of an attempt. It returns a non-nil error if the call is hopeless:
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

// next chooses the next member after a failed attempt, and returns the pause before asking it.
func (w *walk) next(v retryDecision) time.Duration {
	failed := w.target
	// A member that names the address at which it was asked was reached by mistake: see
	// needsRedial.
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
		// Every member is asked once before a pause, so that an unavailable member does not delay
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

// addAsked adds the target to asked.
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

// backoff returns the pause before the next attempt. The upper bound of the pause grows by a
// quarter each time, from MinBackoff to MaxBackoff. So if the cluster was unavailable for a time T,
// the call reaches it at most about T/4 after its return. The pause is random within the upper half
// of the bound, so that clients that failed together do not return together.
func (w *walk) backoff() time.Duration {
	pause := w.members.maxBackoff
	if p := float64(w.members.minBackoff) * math.Pow(backoffGrowth, float64(w.failures)); p < float64(pause) {
		pause = time.Duration(p)
	}
	w.failures++
	return pause/2 + rand.N(pause/2+1)
}

// restart clears the record of failures after the target has responded.
func (w *walk) restart() {
	w.failures, w.hops, w.asked, w.responded, w.silent, w.foreign = 0, 0, nil, false, nil, nil
}
