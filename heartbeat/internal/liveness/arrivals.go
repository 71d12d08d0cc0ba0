package liveness

import (
	"time"

	"github.com/metasrv/metasrv/heartbeat/phi"
)

// Arrivals records when a node's heartbeats arrived. The node's mutex guards it.
type Arrivals struct {
	ConnectedAt time.Time // when the last stream was opened
	Received    bool      // whether a heartbeat has arrived in this term
	Reported    bool      // whether one had a valid report
	LastBeat    time.Time
	// LastValidBeat is the arrival time of the last heartbeat with a valid report. Liveness uses
	// this time, so a node that can't produce reports is treated as silent.
	LastValidBeat time.Time
	// history holds the intervals between periodic heartbeats. lastPeriodic is the arrival time of
	// the latest one.
	history      phi.History
	lastPeriodic time.Time
}

// BeginProcess discards the intervals of the node's previous process.
func (a *Arrivals) BeginProcess() { a.history.Forget() }

// RecordValidReport records that the last heartbeat had a valid report.
func (a *Arrivals) RecordValidReport() { a.LastValidBeat, a.Reported = a.LastBeat, true }

// RecordHeartbeat records an arrival. For a node that needs a lease, the heartbeat counts as valid
// only after RecordValidReport.
func (f *Detector) RecordHeartbeat(a *Arrivals, now time.Time, needsLease bool) {
	if !a.Received || now.After(a.LastBeat) {
		a.LastBeat, a.Received = now, true
	}
	f.recordArrival(a, now)
	if !needsLease || a.LastValidBeat.IsZero() {
		a.LastValidBeat, a.Reported = a.LastBeat, !needsLease
	}
}

// recordArrival feeds a periodic heartbeat to the node's phi detector. It skips extra heartbeats
// that follow within half an interval, and intervals in which this process was paused.
func (f *Detector) recordArrival(a *Arrivals, now time.Time) {
	if now.Sub(a.lastPeriodic) < f.cfg.Configured().Interval/2 {
		return
	}
	if f.pauses.LastResume().After(a.lastPeriodic) {
		a.history.Resume(now)
	} else {
		a.history.Arrive(now)
	}
	a.lastPeriodic = now
}
