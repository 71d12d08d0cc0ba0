package heartbeat

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// A new process replaces the registered process of its node only when that process is gone.
// Otherwise a copied command line or data folder would end a healthy node. A process that was
// killed can start again at once, because the stream of the killed process has ended. If the
// connection didn't break, the stream falls silent.

const (
	// missedBeats is the number of heartbeats that the registered process must miss to count as
	// gone.
	missedBeats = 2
	// presenceChecks is how often a new process checks the registered process, per heartbeat
	// interval.
	presenceChecks = 20
	// lastBeatShare is the divisor for the time for which the registered process's stream must stay
	// open after a heartbeat: 1/4 of an interval. The last heartbeat of a killed process may be
	// handled after the first one of the new process.
	lastBeatShare = 4
)

// presence says whether the registered process of a node is still running.
type presence int

const (
	undecided presence = iota // wait for the next heartbeat
	present
	gone
)

// presence returns whether the registered process of a node is still running, for a new process
// that connected at arrived.
func (f *failureDetector) presence(id metasrv.NodeID, incarnation metasrv.Incarnation, arrived, now time.Time) presence {
	missed := missedBeats * f.cfg.initial.Interval
	h := f.nodes.get(id)
	if h == nil {
		return goneAfter(missed, f.pauses.silence(f.cfg.started, now))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	last := h.arrivals.lastBeat
	if h.arrivals.connected.After(last) {
		last = h.arrivals.connected
	}
	switch {
	case !h.arrivals.beaten || h.incarnation < incarnation: // not heard in this term; it may still connect
		return goneAfter(missed, f.pauses.silence(f.cfg.started, now))
	case h.stream == nil:
		return gone
	case last.After(arrived):
		return present
	}
	return goneAfter(missed, f.pauses.silence(last, now))
}

func goneAfter(limit, silence time.Duration) presence {
	if silence >= limit {
		return gone
	}
	return undecided
}

// connectedAt records when a stream was opened.
func (h *heard) connectedAt(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.arrivals.connected = now
}

// replace returns when this session's process may replace the registered process of its node, given
// the node's record. It returns ErrNodeIDTaken if the registered process sends heartbeats. New
// processes call it one after the other, so the second one finds the first one registered.
//
// A process with other storage makes the node's replicas unavailable. So such a process waits
// as long as the registered process counts as live, even after two missed heartbeats.
func (s *Session) replace(ctx context.Context, arrived time.Time, record *storagepb.NodeRecord, otherStorage bool) error {
	id, incarnation := metasrv.NodeID(record.GetPeer().GetId()), metasrv.Incarnation(record.GetIncarnation())
	runs, err := s.cfg.Tracker.liveness.isRunning(ctx, id, incarnation, arrived, otherStorage)
	if runs {
		return errTaken(record, otherStorage)
	}
	return err
}

// isRunning waits until it is known whether a process of a node has outlived the time arrived. With
// patient, the process isn't gone while it counts as live.
func (f *failureDetector) isRunning(ctx context.Context, id metasrv.NodeID, incarnation metasrv.Incarnation, arrived time.Time, patient bool) (bool, error) {
	var beaten time.Time // when the process was first found to be present
	for {
		now := time.Now()
		switch f.presence(id, incarnation, arrived, now) {
		case gone:
			if !patient || !f.holds(id, now) {
				return false, nil
			}
		case present:
			if beaten.IsZero() {
				beaten = now
			}
			if now.Sub(beaten) >= f.cfg.initial.Interval/lastBeatShare {
				return true, nil
			}
		}
		select {
		case <-time.After(f.cfg.initial.Interval / presenceChecks):
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

// errTaken returns the error for a new process whose node has a running process.
func errTaken(record *storagepb.NodeRecord, otherStorage bool) error {
	storage := ""
	if otherStorage {
		storage = ", with other storage"
	}
	return metasrv.ErrNodeIDTaken.With(
		"another process runs as node %d, at %s%s. Start this process with a --node-id of its own, or stop the other process first",
		record.GetPeer().GetId(), record.GetPeer().GetAddr(), storage)
}

// takeoverLock returns the channel that serializes the new processes of a node.
func (r *registrar) takeoverLock(id metasrv.NodeID) chan struct{} {
	lock, _ := r.newcomers.LoadOrStore(id, make(chan struct{}, 1))
	return lock.(chan struct{})
}

// queue waits until no other session is replacing the process of a node. leaveQueue lets the next
// session continue.
func (s *Session) queue(ctx context.Context, id metasrv.NodeID) error {
	turn := s.cfg.Tracker.registrar.takeoverLock(id)
	select {
	case turn <- struct{}{}:
		s.turn = turn
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// leaveQueue lets the next new process continue, because this one was registered or refused.
func (s *Session) leaveQueue() {
	if s.turn != nil {
		<-s.turn
		s.turn = nil
	}
}
