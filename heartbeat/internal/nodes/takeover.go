package nodes

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
)

// Timing of a takeover, in which a new process registers under an existing node id. The new process
// waits until the old one is gone, so that a duplicated id or data folder can't evict a healthy
// node. The old process is gone as soon as its stream closes, or after it misses heartbeats.

const (
	// takeoverMissedBeats is the number of heartbeats that the registered process must miss to
	// count as gone.
	takeoverMissedBeats = 2
	// TakeoverPollsPerHeartbeat is how many times per heartbeat interval a takeover checks whether
	// the old process is gone.
	TakeoverPollsPerHeartbeat = 20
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
func (t *Table) processState(id metasrv.NodeID, incarnation metasrv.Incarnation, arrived, now time.Time) processState {
	missed := takeoverMissedBeats * t.cfg.Get().Interval
	ns := t.Get(id)
	if ns == nil {
		return processStateAfterSilence(missed, t.pauses.Elapsed(t.cfg.Started, now))
	}
	ns.Lock()
	defer ns.Unlock()
	last := ns.Arrivals.LastBeat
	if ns.Arrivals.ConnectedAt.After(last) {
		last = ns.Arrivals.ConnectedAt
	}
	switch {
	case !ns.Arrivals.Received || ns.Incarnation < incarnation: // not heard in this term; it may still connect
		return processStateAfterSilence(missed, t.pauses.Elapsed(t.cfg.Started, now))
	case ns.stream == nil:
		return processGone
	case last.After(arrived):
		return processRunning
	}
	return processStateAfterSilence(missed, t.pauses.Elapsed(last, now))
}

func processStateAfterSilence(limit, silence time.Duration) processState {
	if silence >= limit {
		return processGone
	}
	return processUnknown
}

// IsRunning waits until the given incarnation of the node either shows activity later than the time
// arrived, or is gone. It reports true in the first case. If waitWhileLive is true, a connected
// process counts as gone only once it leaves the LIVE state.
func (t *Table) IsRunning(ctx context.Context, id metasrv.NodeID, incarnation metasrv.Incarnation, arrived time.Time, waitWhileLive bool) (bool, error) {
	var seenAt time.Time        // when the process was first seen running
	var readDelay time.Duration // how long the end of its stream may wait until it is read
	for {
		now := time.Now()
		switch t.processState(id, incarnation, arrived, now) {
		case processGone:
			if !waitWhileLive || !t.IsConnectedAndLive(id, now) {
				return false, nil
			}
		case processRunning:
			if seenAt.IsZero() {
				seenAt = now
			}
			readDelay = max(readDelay, t.pauses.ReadDelay())
			if now.Sub(seenAt) >= t.cfg.Get().Interval/takeoverConfirmDivisor+2*readDelay {
				return true, nil
			}
		}
		select {
		case <-time.After(t.cfg.Get().Interval / TakeoverPollsPerHeartbeat):
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}
