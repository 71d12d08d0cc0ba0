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
	pauses *pauseDetector
	nodes  *nodeTable
}

// arrivalTimes records when a node's heartbeats arrived. The node's mutex guards it.
type arrivalTimes struct {
	connected time.Time // when the last stream was opened
	received  bool      // whether a heartbeat has arrived in this term
	lastBeat  time.Time
	// lastValidBeat is the arrival of the last heartbeat that could get a lease. Heartbeats without
	// a valid report don't count, so a node whose reports fail is treated as silent.
	lastValidBeat time.Time
	// history has the arrivals of periodic heartbeats. lastPeriodic is the last of them.
	history      phi.History
	lastPeriodic time.Time
}

// graceBeats is the number of heartbeat intervals after a leader change or a pause in which no node
// is declared failed. Each node must have had time to connect, or to be heard again.
const graceBeats = 3

// Failed implements [Tracker.Failed].
func (f *failureDetector) Failed(now time.Time) (failed []metasrv.NodeID, next time.Time) {
	since := f.pauses.lastResume()
	for id, ns := range f.nodes.all {
		ns.mu.Lock()
		at, frontend := f.failsAt(ns, since), ns.frontend
		ns.mu.Unlock()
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
	ns := f.nodes.get(node)
	if ns == nil {
		return !now.Before(f.failsAt(f.nodes.newNode(), f.pauses.lastResume()))
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return !now.Before(f.failsAt(ns, f.pauses.lastResume()))
}

// failsAt returns the time at which a node fails if it stays silent. since is the end of this
// process's last pause. ns.mu is held.
func (f *failureDetector) failsAt(ns *nodeState, since time.Time) time.Time {
	at := since.Add(graceBeats * f.cfg.initial.Interval)
	if end := ns.grants.end(); end.After(at) {
		at = end
	}
	// A node may be heard without getting a lease, while its reports and the state still differ.
	if silent := ns.arrivals.lastValidBeat.Add(HeldFor(f.cfg.lease())); ns.arrivals.received && silent.After(at) {
		at = silent
	}
	return at
}

// Silence implements [Tracker.Silence].
func (f *failureDetector) Silence(s NodeStatus, now time.Time) time.Duration {
	if !s.Heard {
		return f.pauses.elapsed(f.cfg.started, now)
	}
	return f.pauses.elapsed(now.Add(-s.Unreported), now)
}

// Doubtful returns how long a node must be silent to count as possibly failing. It is one heartbeat
// interval shorter than the silence of a failed node. So if several nodes fall silent together, all
// of them are doubtful when the first one fails.
func (c Config) Doubtful() time.Duration { return HeldFor(c.Lease) - c.Interval }

// isConnectedAndLive reports whether the current process of a node has an open stream and is live.
func (f *failureDetector) isConnectedAndLive(id metasrv.NodeID, now time.Time) bool {
	ns := f.nodes.get(id)
	if ns == nil {
		return false
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.stream != nil && ns.arrivals.received &&
		f.stateOf(true, f.pauses.elapsed(ns.arrivals.lastBeat, now)) == metasrvpb.NodeState_NODE_STATE_LIVE
}

// isSilent reports whether a node has been silent for at least SuspectAfter. ns.mu is held.
func (f *failureDetector) isSilent(ns *nodeState, now time.Time) bool {
	last := f.cfg.started
	if ns.arrivals.received {
		last = ns.arrivals.lastValidBeat
	}
	return f.pauses.elapsed(last, now) >= f.cfg.initial.SuspectAfter
}

// silenceOf returns how long a node has been silent in this term. It returns 0 while the node has a
// stream.
func (f *failureDetector) silenceOf(id metasrv.NodeID, now time.Time) time.Duration {
	ns := f.nodes.get(id)
	if ns == nil {
		return f.pauses.elapsed(f.cfg.started, now)
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	switch {
	case ns.stream != nil:
		return 0
	case !ns.arrivals.received:
		return f.pauses.elapsed(f.cfg.started, now)
	}
	return f.pauses.elapsed(ns.arrivals.lastBeat, now)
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
// added. ns.mu is held.
func (f *failureDetector) isFinal(ns *nodeState, now time.Time) bool {
	return ns.arrivals.lastValidBeat.After(ns.inventory.inheritedLeaseEnd.Add(f.cfg.initial.Interval)) && now.Before(f.failsAt(ns, f.pauses.lastResume()))
}
