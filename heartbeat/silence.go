package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/phi"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// failureDetector decides from heartbeat arrivals and lease ends whether a node is live, suspect,
// down or failed.
type failureDetector struct {
	cfg    *termConfig
	pauses *attention
	nodes  *nodeTable
}

// arrivalTimes records when a node's heartbeats arrived. The node's mutex guards it.
type arrivalTimes struct {
	connected time.Time // when the last stream was opened
	beaten    bool      // whether a heartbeat has arrived in this term
	lastBeat  time.Time
	// leasable is the arrival of the last heartbeat that could get a lease. Heartbeats without a
	// valid report don't count, so a node whose reports fail is treated as silent.
	leasable time.Time
	// history has the arrivals of periodic heartbeats. lastPeriodic is the last of them.
	history phi.History
	noted   time.Time
}

// firstBeats is the number of heartbeat intervals for which nodes can't fail after a change or a
// pause of the metasrv leader. Each node must have had time to connect, or to be heard again.
const firstBeats = 3

// Failed implements [Tracker.Failed].
func (f *failureDetector) Failed(now time.Time) (failed []metasrv.NodeID, next time.Time) {
	since := f.pauses.listening()
	for id, h := range f.nodes.all {
		h.mu.Lock()
		at, frontend := f.failsAt(h, since), h.frontend
		h.mu.Unlock()
		switch {
		case frontend:
		case !now.Before(at):
			failed = append(failed, id)
		case next.IsZero() || at.Before(next):
			next = at
		}
	}
	return failed, next
}

// HasFailed implements [Tracker.HasFailed].
func (f *failureDetector) HasFailed(node metasrv.NodeID, now time.Time) bool {
	h := f.nodes.get(node)
	if h == nil {
		return !now.Before(f.failsAt(f.nodes.unheard(), f.pauses.listening()))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return !now.Before(f.failsAt(h, f.pauses.listening()))
}

// failsAt returns the time at which a node fails if it stays silent. since is the time from which
// on the tracker has listened without a pause. h.mu is held.
func (f *failureDetector) failsAt(h *heard, since time.Time) time.Time {
	at := since.Add(firstBeats * f.cfg.initial.Interval)
	if end := h.grants.end(); end.After(at) {
		at = end
	}
	// A node may be heard without getting a lease, while its reports and the state still differ.
	if silent := h.arrivals.leasable.Add(HeldFor(f.cfg.lease())); h.arrivals.beaten && silent.After(at) {
		at = silent
	}
	return at
}

// Silence implements [Tracker.Silence].
func (f *failureDetector) Silence(s NodeStatus, now time.Time) time.Duration {
	if !s.Heard {
		return f.pauses.silence(f.cfg.started, now)
	}
	return f.pauses.silence(now.Add(-s.Unreported), now)
}

// Doubtful returns the silence from which on a node counts as possibly failing. It is one heartbeat
// interval shorter than the silence of a failed node. So if several nodes fall silent together, all
// of them are doubtful when the first one fails.
func (c Config) Doubtful() time.Duration { return HeldFor(c.Lease) - c.Interval }

// holds reports whether the present process of a node has an open stream and is live.
func (f *failureDetector) holds(id metasrv.NodeID, now time.Time) bool {
	h := f.nodes.get(id)
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stream != nil && h.arrivals.beaten &&
		f.stateOf(true, f.pauses.silence(h.arrivals.lastBeat, now)) == metasrvpb.NodeState_NODE_STATE_LIVE
}

// isSilent reports whether a node has been silent for at least SuspectAfter. h.mu is held.
func (f *failureDetector) isSilent(h *heard, now time.Time) bool {
	last := f.cfg.started
	if h.arrivals.beaten {
		last = h.arrivals.leasable
	}
	return f.pauses.silence(last, now) >= f.cfg.initial.SuspectAfter
}

// silenceOf returns how long a node has been silent in this term. It returns 0 while the node has a
// stream.
func (f *failureDetector) silenceOf(id metasrv.NodeID, now time.Time) time.Duration {
	h := f.nodes.get(id)
	if h == nil {
		return f.pauses.silence(f.cfg.started, now)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.stream != nil:
		return 0
	case !h.arrivals.beaten:
		return f.pauses.silence(f.cfg.started, now)
	}
	return f.pauses.silence(h.arrivals.lastBeat, now)
}

// stateOf returns the state of a node by its silence. For a node that wasn't heard, the silence
// counts from the beginning of the term.
func (f *failureDetector) stateOf(heard bool, silence time.Duration) metasrvpb.NodeState {
	switch {
	case !heard && silence < f.cfg.initial.Grace:
		return metasrvpb.NodeState_NODE_STATE_UNKNOWN
	case !heard || silence >= f.cfg.initial.DownAfter:
		return metasrvpb.NodeState_NODE_STATE_DOWN
	case silence >= f.cfg.initial.SuspectAfter:
		return metasrvpb.NodeState_NODE_STATE_SUSPECT
	}
	return metasrvpb.NodeState_NODE_STATE_LIVE
}

// isFinal reports whether a node is live, and has reported after the last write that an earlier
// metasrv leader can have allowed. A report is collected before it arrives, so one interval is
// added. h.mu is held.
func (f *failureDetector) isFinal(h *heard, now time.Time) bool {
	return h.arrivals.leasable.After(h.inventory.inherited.Add(f.cfg.initial.Interval)) && now.Before(f.failsAt(h, f.pauses.listening()))
}
