package heartbeat

import "time"

// recordArrival feeds a periodic heartbeat to the node's phi detector. It skips extra heartbeats
// that follow within half an interval, and intervals in which this process was paused. ns.mu is
// held.
func (f *failureDetector) recordArrival(ns *nodeState, now time.Time) {
	if now.Sub(ns.arrivals.lastPeriodic) < f.cfg.configured().Interval/2 {
		return
	}
	if f.pauses.lastResume().After(ns.arrivals.lastPeriodic) {
		ns.arrivals.history.Resume(now)
	} else {
		ns.arrivals.history.Arrive(now)
	}
	ns.arrivals.lastPeriodic = now
}

// isSuspect reports whether the node's phi value has reached SuspectPhi. Suspicion only affects the
// placement of new replicas and region leaders, and never triggers failover. ns.mu is held.
func (f *failureDetector) isSuspect(ns *nodeState, now time.Time) bool {
	silence := f.pauses.elapsed(ns.arrivals.lastBeat, now)
	if f.cfg.get().SuspectPhi == 0 || silence < f.cfg.get().Interval+f.cfg.get().Interval/2 {
		return false
	}
	p, known := ns.arrivals.history.Phi(ns.arrivals.lastBeat.Add(silence), f.cfg.get().Interval/10)
	return known && p >= f.cfg.get().SuspectPhi
}
