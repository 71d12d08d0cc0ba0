package nodes

import (
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// MaxTransit is the longest time that a heartbeat is assumed to be in flight, if it proves no
	// receipt of a response.
	MaxTransit = time.Second
	// maxCheapReport is the number of replicas up to which a full report may stand in for a probe.
	maxCheapReport = 256
)

// probeState has the evidence that the node of a stream is in contact. The node's mutex guards it.
type probeState struct {
	// contact is the latest time after which the node is known to have worked.
	contact time.Time
	// due is true if the next response should ask for evidence.
	due bool
	// askedAt is the time of the last question. Without echoes, each heartbeat resets it.
	askedAt time.Time

	// echoes is true if the node echoes probes. A probe is the time since origin, in nanoseconds.
	echoes bool
	origin time.Time

	// acknowledges is true if the node has acknowledged a region lease. marked is the heartbeat
	// whose lease is expected next, and markedAt is the time of its arrival.
	acknowledges bool
	marked       uint64
	markedAt     time.Time
}

// record takes the evidence from a heartbeat that has arrived at now.
func (p *probeState) record(now time.Time, req *metasrvpb.HeartbeatRequest, lease LeaseKind) {
	p.echoes = req.Probe != nil
	if p.echoes {
		if asked := p.origin.Add(time.Duration(req.GetProbe())); req.GetProbe() != 0 && !asked.After(p.askedAt) {
			p.confirm(asked)
		}
		return
	}
	p.askedAt = time.Time{}
	p.acknowledges = p.acknowledges || lease == RegionLeases && req.GetLeaseSequence() != 0
	if !p.acknowledges {
		p.confirm(now.Add(-MaxTransit))
		return
	}
	if req.GetLeaseSequence() >= p.marked {
		p.confirm(p.markedAt) // the lease was sent after that time
		p.marked = req.GetSequence()
		p.markedAt = now
	}
}

func (p *probeState) confirm(t time.Time) {
	if t.After(p.contact) {
		p.contact = t
	}
}

// HasRespondedSince reports whether the node is known to have been in contact after since. If not,
// it has the node asked, unless a question is under way. A node without echoes can only be asked
// for a full report. If that report is large, isUrgent must be true. The node is locked.
func (ns *State) HasRespondedSince(since, now time.Time, isUrgent bool) bool {
	if ns.stream == nil {
		return false
	}
	p := &ns.stream.probe
	if p.contact.After(since) {
		return true
	}
	reportHelps := p.acknowledges || now.Sub(since) > MaxTransit
	isAffordable := isUrgent || len(ns.Reports.Replicas) <= maxCheapReport
	if (p.echoes || reportHelps && isAffordable) && !p.askedAt.After(since) {
		p.due = true
		ns.stream.Signal()
	}
	return false
}

// IsProbeDue reports whether AddProbe has a question.
func (s *Stream) IsProbeDue() bool {
	s.Node.Lock()
	defer s.Node.Unlock()
	return s.probe.due
}

// AddProbe adds the question that is due to resp, if there is one.
func (s *Stream) AddProbe(resp *metasrvpb.HeartbeatResponse, now time.Time) {
	s.Node.Lock()
	defer s.Node.Unlock()
	p := &s.probe
	if !p.due {
		return
	}
	p.due = false
	p.askedAt = now
	if !p.echoes {
		resp.FullReportWanted = true // all releases send it at once
		return
	}
	if p.origin.IsZero() {
		p.origin = now.Add(-time.Nanosecond) // 0 is no probe
	}
	resp.Probe = uint64(now.Sub(p.origin))
}
