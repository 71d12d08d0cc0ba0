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
	// pollsPerInterval is how often a new process checks the registered process, per heartbeat
	// interval.
	pollsPerInterval = 20
	// lastBeatShare divides the heartbeat interval. The registered process counts as running if its
	// stream stays open for that long after a heartbeat. The last heartbeat of a killed process may
	// be handled after the first one of the new process.
	lastBeatShare = 4
)

// processState says whether the registered process of a node is still running.
type processState int

const (
	processUnknown processState = iota // wait for the next heartbeat
	processRunning
	processGone
)

// processState returns whether the registered process of a node is still running, as seen by a new
// process. arrived is when the new process connected.
func (f *failureDetector) processState(id metasrv.NodeID, incarnation metasrv.Incarnation, arrived, now time.Time) processState {
	missed := missedBeats * f.cfg.initial.Interval
	ns := f.nodes.get(id)
	if ns == nil {
		return goneAfter(missed, f.pauses.elapsed(f.cfg.started, now))
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	last := ns.arrivals.lastBeat
	if ns.arrivals.connected.After(last) {
		last = ns.arrivals.connected
	}
	switch {
	case !ns.arrivals.received || ns.incarnation < incarnation: // not heard in this term; it may still connect
		return goneAfter(missed, f.pauses.elapsed(f.cfg.started, now))
	case ns.stream == nil:
		return processGone
	case last.After(arrived):
		return processRunning
	}
	return goneAfter(missed, f.pauses.elapsed(last, now))
}

func goneAfter(limit, silence time.Duration) processState {
	if silence >= limit {
		return processGone
	}
	return processUnknown
}

// setConnectTime records when a stream was opened.
func (ns *nodeState) setConnectTime(now time.Time) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.arrivals.connected = now
}

// awaitTakeover waits until this session's process may replace the process in the node's record. It
// returns ErrNodeIDTaken if the registered process sends heartbeats. New processes call it one
// after the other, so the second one finds the first one registered.
//
// A process with other storage makes the node's replicas unavailable. So such a process waits
// as long as the registered process counts as live, even after two missed heartbeats.
func (s *Session) awaitTakeover(ctx context.Context, arrived time.Time, record *storagepb.NodeRecord, otherStorage bool) error {
	id, incarnation := metasrv.NodeID(record.GetPeer().GetId()), metasrv.Incarnation(record.GetIncarnation())
	runs, err := s.cfg.Tracker.liveness.isRunning(ctx, id, incarnation, arrived, otherStorage)
	if runs {
		return errTaken(record, otherStorage)
	}
	return err
}

// isRunning waits until it is known whether a process still ran after the time arrived. If
// waitWhileLive is true, missed heartbeats are not enough: the node must also stop being LIVE.
func (f *failureDetector) isRunning(ctx context.Context, id metasrv.NodeID, incarnation metasrv.Incarnation, arrived time.Time, waitWhileLive bool) (bool, error) {
	var seenAt time.Time // when the process was first seen running
	for {
		now := time.Now()
		switch f.processState(id, incarnation, arrived, now) {
		case processGone:
			if !waitWhileLive || !f.isConnectedAndLive(id, now) {
				return false, nil
			}
		case processRunning:
			if seenAt.IsZero() {
				seenAt = now
			}
			if now.Sub(seenAt) >= f.cfg.initial.Interval/lastBeatShare {
				return true, nil
			}
		}
		select {
		case <-time.After(f.cfg.initial.Interval / pollsPerInterval):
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
	lock, _ := r.takeoverLocks.LoadOrStore(id, make(chan struct{}, 1))
	return lock.(chan struct{})
}

// lockTakeover waits until no other session is replacing the process of a node. unlockTakeover lets
// the next session continue.
func (s *Session) lockTakeover(ctx context.Context, id metasrv.NodeID) error {
	lock := s.cfg.Tracker.registrar.takeoverLock(id)
	select {
	case lock <- struct{}{}:
		s.takeoverLock = lock
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// unlockTakeover lets the next new process continue, because this one was registered or refused.
func (s *Session) unlockTakeover() {
	if s.takeoverLock != nil {
		<-s.takeoverLock
		s.takeoverLock = nil
	}
}
