package heartbeat

import "time"

// note records a scheduled heartbeat in the node's history. Other heartbeats are left out, because
// nodes send them whenever they have something to report. An interval in which this process was
// paused is also left out. h.mu is held.
func (f *failureDetector) note(h *heard, now time.Time) {
	if now.Sub(h.arrivals.noted) < f.cfg.initial.Interval/2 {
		return
	}
	if f.pauses.listening().After(h.arrivals.noted) {
		h.arrivals.history.Resume(now)
	} else {
		h.arrivals.history.Arrive(now)
	}
	h.arrivals.noted = now
}

// suspects reports whether a node is silent for longer than its history makes likely. Suspicion
// only affects where new replicas and region leaders go. Whether a node has failed depends on its
// leases alone. h.mu is held.
func (f *failureDetector) suspects(h *heard, now time.Time) bool {
	silence := f.pauses.silence(h.arrivals.lastBeat, now)
	if f.cfg.initial.SuspectPhi == 0 || silence < f.cfg.initial.Interval+f.cfg.initial.Interval/2 {
		return false
	}
	p, known := h.arrivals.history.Phi(h.arrivals.lastBeat.Add(silence), f.cfg.initial.Interval/10)
	return known && p >= f.cfg.initial.SuspectPhi
}
