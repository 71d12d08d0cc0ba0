package heartbeat

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Timing of a takeover, in which a new process registers under an existing node id. The new process
// waits until the old one is gone, so that a duplicated id or data folder can't evict a healthy
// node. The old process is gone as soon as its stream closes, or after it misses heartbeats.

const (
	// takeoverMissedBeats is the number of heartbeats that the registered process must miss to
	// count as gone.
	takeoverMissedBeats = 2
	// takeoverPollsPerHeartbeat is how many times per heartbeat interval a takeover checks whether
	// the old process is gone.
	takeoverPollsPerHeartbeat = 20
	// takeoverConfirmDivisor sets the wait (Interval/takeoverConfirmDivisor) before a heartbeat
	// counts as proof that the old process is alive. The heartbeat may have been sent just before
	// the process was killed, so its stream must stay open during the wait.
	takeoverConfirmDivisor = 4
)

// processState is the result of checking whether a node's registered process is still running.
type processState int

const (
	processUnknown processState = iota // wait for the next heartbeat
	processRunning
	processGone
)

// processState determines whether the given incarnation of the node is still running. arrived is
// when the competing process connected. Only later activity counts as a sign of life.
func (f *failureDetector) processState(id metasrv.NodeID, incarnation metasrv.Incarnation, arrived, now time.Time) processState {
	missed := takeoverMissedBeats * f.cfg.get().Interval
	ns := f.nodes.get(id)
	if ns == nil {
		return processStateAfterSilence(missed, f.pauses.elapsed(f.cfg.started, now))
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	last := ns.arrivals.lastBeat
	if ns.arrivals.connectedAt.After(last) {
		last = ns.arrivals.connectedAt
	}
	switch {
	case !ns.arrivals.received || ns.incarnation < incarnation: // not heard in this term; it may still connect
		return processStateAfterSilence(missed, f.pauses.elapsed(f.cfg.started, now))
	case ns.stream == nil:
		return processGone
	case last.After(arrived):
		return processRunning
	}
	return processStateAfterSilence(missed, f.pauses.elapsed(last, now))
}

func processStateAfterSilence(limit, silence time.Duration) processState {
	if silence >= limit {
		return processGone
	}
	return processUnknown
}

// setConnectTime records when a stream was opened.
func (ns *nodeState) setConnectTime(now time.Time) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.arrivals.connectedAt = now
}

// awaitTakeover waits until the node's previously registered process is gone. It returns
// ErrNodeIDTaken if that process still sends heartbeats. Calls are serialized, so of two competing
// new processes only one can take over.
//
// otherStorage means that the new process uses a different data folder, which would make the node's
// replicas unavailable. In that case two missed heartbeats are not enough: the old process must
// disconnect or leave the LIVE state.
func (s *Session) awaitTakeover(ctx context.Context, arrived time.Time, record *storagepb.NodeRecord, otherStorage bool) error {
	id, incarnation := metasrv.NodeID(record.GetPeer().GetId()), metasrv.Incarnation(record.GetIncarnation())
	runs, err := s.cfg.Tracker.liveness.isRunning(ctx, id, incarnation, arrived, otherStorage)
	if runs {
		return errNodeIDTaken(record, otherStorage)
	}
	return err
}

// isRunning waits until the given incarnation of the node either shows activity later than the time
// arrived, or is gone. It reports true in the first case. If waitWhileLive is true, a connected
// process counts as gone only once it leaves the LIVE state.
func (f *failureDetector) isRunning(ctx context.Context, id metasrv.NodeID, incarnation metasrv.Incarnation, arrived time.Time, waitWhileLive bool) (bool, error) {
	var seenAt time.Time        // when the process was first seen running
	var readDelay time.Duration // how long the end of its stream may wait until it is read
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
			readDelay = max(readDelay, time.Duration(f.pauses.pacer.readDelay.Load()))
			if now.Sub(seenAt) >= f.cfg.get().Interval/takeoverConfirmDivisor+2*readDelay {
				return true, nil
			}
		}
		select {
		case <-time.After(f.cfg.get().Interval / takeoverPollsPerHeartbeat):
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

// errNodeIDTaken returns the ErrNodeIDTaken for a process whose node id is in use by a running
// process.
func errNodeIDTaken(record *storagepb.NodeRecord, otherStorage bool) error {
	storage := ""
	if otherStorage {
		storage = ", with other storage"
	}
	return metasrv.ErrNodeIDTaken.With(
		"another process runs as node %d, at %s%s. Start this process with a node id of its own, or stop the other process first",
		record.GetPeer().GetId(), record.GetPeer().GetAddr(), storage)
}

// takeoverLock returns the lock that serializes new processes registering under id.
func (r *registrar) takeoverLock(id metasrv.NodeID) chan struct{} {
	lock, _ := r.takeoverLocks.LoadOrStore(id, make(chan struct{}, 1))
	return lock.(chan struct{})
}

// lockTakeover acquires the node's takeover lock, so that only one session at a time can replace
// the registered process.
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

// unlockTakeover releases the takeover lock, if this session holds it.
func (s *Session) unlockTakeover() {
	if s.takeoverLock != nil {
		<-s.takeoverLock
		s.takeoverLock = nil
	}
}
