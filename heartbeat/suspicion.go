package heartbeat

import "time"

// recordArrival records a periodic heartbeat in the node's history. Other heartbeats are left out,
// because nodes send them whenever they have something to report. An interval in which this process
// was paused is also left out. ns.mu is held.
func (f *failureDetector) recordArrival(ns *nodeState, now time.Time) {
	if now.Sub(ns.arrivals.lastPeriodic) < f.cfg.initial.Interval/2 {
		return
	}
	if f.pauses.lastResume().After(ns.arrivals.lastPeriodic) {
		ns.arrivals.history.Resume(now)
	} else {
		ns.arrivals.history.Arrive(now)
	}
	ns.arrivals.lastPeriodic = now
}

// suspects reports whether a node is silent for longer than its history makes likely. Suspicion
// only affects where new replicas and region leaders go. Whether a node has failed depends on its
// leases alone. ns.mu is held.
func (f *failureDetector) suspects(ns *nodeState, now time.Time) bool {
	silence := f.pauses.elapsed(ns.arrivals.lastBeat, now)
	if f.cfg.initial.SuspectPhi == 0 || silence < f.cfg.initial.Interval+f.cfg.initial.Interval/2 {
		return false
	}
	p, known := ns.arrivals.history.Phi(ns.arrivals.lastBeat.Add(silence), f.cfg.initial.Interval/10)
	return known && p >= f.cfg.initial.SuspectPhi
}
