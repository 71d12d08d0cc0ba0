// Package mesh judges the links between the members from the results of pings. It has no clock and
// does no I/O.
package mesh

import (
	"slices"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// TCP hides a lost packet, but needs at least 200 ms to retransmit it. So a ping that is much
// slower than the fastest recent one has lost a packet. At 20 % loss, over a third of the pings are
// late. At 1 %, one in fifty is.

const (
	// LateMargin is how much slower than the fastest recent ping a late one is.
	LateMargin = 150 * time.Millisecond
	// windowSize is the number of recent pings that count.
	windowSize = 32
	// A link is lossy from minLosses losses in the window, until at most one is left. The late
	// pings must be in minLateRuns separate runs, because one run is an outage or a longer route.
	minLosses, minLateRuns = 6, 3
	// A second retransmission comes after three times the wait for the first one.
	secondLossFactor = 3
	// minPings is the number of responses that a link needs to get a state.
	minPings = 3
	// downAfter is how long all pings must fail before a link is down.
	downAfter = 1500 * time.Millisecond
	// settleTime is how long a link must work after a cut before it is up. So a link that flaps is
	// never up.
	settleTime = 5 * time.Second
	// minDrops is how many padded pings in a row must time out before a link is stalled.
	minDrops = 2
)

// sample is the result of a ping. took is 0 if the ping has timed out.
type sample struct {
	took time.Duration
	// losses is the least number of lost packets that explains took, up to 2.
	losses int
}

// Meter has the recent pings of one link. The zero value is ready to use.
type Meter struct {
	window []sample
	lossy  bool
	// failingSince is the start of the first ping that has failed since the last response.
	failingSince time.Time
	down         bool
	// cutAt is when a ping has last timed out while the link was down. It is zero again once the
	// link has settled.
	cutAt time.Time
	// passedAt is the start of the last ping that got a response. drops counts the padded pings in
	// a row that have timed out while others passed.
	passedAt time.Time
	drops    int
}

// Fastest returns the shortest recent round trip, or 0 if there is none.
func (m *Meter) Fastest() time.Duration {
	if times := m.sortedTimes(); len(times) > 0 {
		return times[0]
	}
	return 0
}

// RoundTrip returns the median of the recent round trips, or 0 if there is none.
func (m *Meter) RoundTrip() time.Duration {
	if times := m.sortedTimes(); len(times) > 0 {
		return times[(len(times)-1)/2]
	}
	return 0
}

func (m *Meter) sortedTimes() (times []time.Duration) {
	for _, s := range m.window {
		if s.took > 0 {
			times = append(times, s.took)
		}
	}
	slices.Sort(times)
	return times
}

// RecordResponse records a ping that began at began, and got a response at now. If excused is set,
// something else than the link may have delayed the ping, so a late one doesn't count.
func (m *Meter) RecordResponse(began, now time.Time, excused bool) {
	m.failingSince, m.down = time.Time{}, false
	m.passedAt = began
	if now.Sub(m.cutAt) >= settleTime {
		m.cutAt = time.Time{}
	}
	took := now.Sub(began)
	s := sample{took: max(took, time.Microsecond)}
	switch fastest := m.Fastest(); {
	case excused || fastest == 0:
	case took > fastest+secondLossFactor*(fastest+LateMargin):
		s.losses = 2
	case took > fastest+LateMargin:
		s.losses = 1
	}
	m.add(s)
}

// RecordFailure records a ping that began at began, and has failed at now. A refused connection has
// not timed out. Of consecutive failures, only the first one may count as a late ping.
func (m *Meter) RecordFailure(began, now time.Time, timedOut bool) {
	if m.failingSince.IsZero() {
		m.failingSince = began
		if timedOut {
			m.add(sample{losses: 2})
		}
	}
	m.down = now.Sub(m.failingSince) >= downAfter
	if m.down && timedOut {
		m.cutAt = now
	}
}

// RecordPadded records a ping of several packets, which began at began and has ended at now. Its
// timeout counts only if a small ping has passed in its second half.
func (m *Meter) RecordPadded(began, now time.Time, timedOut bool) {
	if timedOut && m.passedAt.Sub(began) > now.Sub(began)/2 {
		m.drops++
	} else {
		m.drops = 0
	}
}

// WasCut reports whether the link is cut, or has not settled since. A refused connection is no cut.
func (m *Meter) WasCut() bool { return !m.cutAt.IsZero() }

func (m *Meter) add(s sample) {
	m.window = append(m.window, s)
	m.window = m.window[max(0, len(m.window)-windowSize):]
	losses, runs := m.countLosses()
	m.lossy = losses >= minLosses && runs >= minLateRuns || m.lossy && losses > 1
}

func (m *Meter) countLosses() (losses, runs int) {
	for i, s := range m.window {
		losses += s.losses
		if s.losses > 0 && (i == 0 || m.window[i-1].losses == 0) {
			runs++
		}
	}
	return losses, runs
}

// NeedsSamples reports whether more pings would help: the link is new, or a recent ping was late.
func (m *Meter) NeedsSamples() bool {
	losses, _ := m.countLosses()
	return m.failingSince.IsZero() && (losses > 0 || len(m.window) < minPings)
}

// State returns how well the link works.
func (m *Meter) State() peerpb.LinkState {
	switch {
	case m.down:
		return peerpb.LinkState_LINK_STATE_DOWN
	case m.lossy:
		return peerpb.LinkState_LINK_STATE_LOSSY
	case m.drops >= minDrops:
		return peerpb.LinkState_LINK_STATE_STALLED
	case len(m.window) < minPings, m.WasCut():
		return peerpb.LinkState_LINK_STATE_UNSPECIFIED
	}
	return peerpb.LinkState_LINK_STATE_UP
}
