package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/phi"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// failureDetector classifies nodes as live, suspect, down or failed, based on heartbeat arrivals
// and lease expiry.
type failureDetector struct {
	cfg    *termConfig
	pauses *pauseDetector
	nodes  *nodeTable
}

// arrivalTimes records when a node's heartbeats arrived. The node's mutex guards it.
type arrivalTimes struct {
	connectedAt time.Time // when the last stream was opened
	received    bool      // whether a heartbeat has arrived in this term
	reported    bool      // whether one had a valid report
	lastBeat    time.Time
	// lastValidBeat is the arrival time of the last heartbeat with a valid report. Liveness uses
	// this time, so a node that can't produce reports is treated as silent.
	lastValidBeat time.Time
	// history holds the intervals between periodic heartbeats. lastPeriodic is the arrival time of
	// the latest one.
	history      phi.History
	lastPeriodic time.Time
}

// reconnectGraceHeartbeats is the grace period, in heartbeat intervals, after a leader change or a
// pause of this process. No node is declared failed during it, so that nodes have time to
// reconnect.
const reconnectGraceHeartbeats = 3

// FailedNodes implements [Tracker.FailedNodes].
func (f *failureDetector) FailedNodes(now time.Time) (failed []metasrv.NodeID, next time.Time) {
	since := f.pauses.lastResume()
	for id, ns := range f.nodes.all {
		ns.mu.Lock()
		at, frontend := f.failureDeadline(ns, since), ns.frontend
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
		return !now.Before(f.failureDeadline(f.nodes.newNode(), f.pauses.lastResume()))
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return !now.Before(f.failureDeadline(ns, f.pauses.lastResume()))
}

// failureDeadline returns when the node will be declared failed if no more heartbeats arrive. since
// is the end of this process's last pause. ns.mu is held.
func (f *failureDetector) failureDeadline(ns *nodeState, since time.Time) time.Time {
	if since.After(f.cfg.started) && f.pauses.elapsedWithLag(ns.arrivals.lastValidBeat, since) >= f.cfg.get().DownAfter {
		since = f.cfg.started // a node that was down before the pause gets no grace period
	}
	at := since.Add(reconnectGraceHeartbeats * f.cfg.get().Interval)
	if end := ns.grants.expiry(); end.After(at) {
		at = end
	}
	// A heartbeat doesn't always renew the lease, so an expired lease doesn't prove that the node
	// is silent. Also require one lease period without a valid heartbeat.
	if silent := ns.arrivals.lastValidBeat.Add(LeaseWithMargin(f.cfg.lease())); ns.arrivals.received && silent.After(at) {
		at = silent
	}
	return at.Add(f.pauses.lag())
}

// Silence implements [Tracker.Silence].
func (f *failureDetector) Silence(s NodeStatus, now time.Time) time.Duration {
	if !s.Heard {
		return f.pauses.elapsed(f.cfg.started, now)
	}
	return f.pauses.elapsed(now.Add(-s.Unreported), now)
}

// NearFailureTimeout returns the time without heartbeats after which a node counts as about to
// fail. It is one heartbeat interval less than the failure timeout. Nodes that crash together time
// out up to one interval apart, so this margin counts them all when the first one fails.
func (c Config) NearFailureTimeout() time.Duration { return LeaseWithMargin(c.Lease) - c.Interval }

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
	return f.pauses.elapsed(last, now) >= f.cfg.get().SuspectAfter
}

// silenceOf returns the time since the node's last heartbeat, or since the term began. It returns 0
// while the node has an open stream.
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

// stateOf maps the time since a node's last heartbeat to its liveness state. If heard is false,
// silence is measured from the start of the term.
func (f *failureDetector) stateOf(heard bool, silence time.Duration) metasrvpb.NodeState {
	switch {
	case !heard && silence < f.cfg.get().Grace:
		return metasrvpb.NodeState_NODE_STATE_UNKNOWN
	case !heard || silence >= f.cfg.get().DownAfter:
		return metasrvpb.NodeState_NODE_STATE_DOWN
	case silence >= f.cfg.get().SuspectAfter:
		return metasrvpb.NodeState_NODE_STATE_SUSPECT
	}
	return metasrvpb.NodeState_NODE_STATE_LIVE
}

// hasReportedSinceExpiry reports whether the node is live, and has reported since the expiry of a
// lease. The report must have arrived over one heartbeat interval after the expiry, because its
// data may be that old. ns.mu is held.
func (f *failureDetector) hasReportedSinceExpiry(ns *nodeState, expiry, now time.Time) bool {
	return !ns.inventory.mayWriteLeaseFree &&
		ns.arrivals.lastValidBeat.After(expiry.Add(f.cfg.get().Interval)) && now.Before(f.failureDeadline(ns, f.pauses.lastResume()))
}
