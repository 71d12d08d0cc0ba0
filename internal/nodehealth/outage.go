package nodehealth

import (
	"maps"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// process is the running process of a datanode. Nodes that send no health reports have one too.
type process struct {
	incarnation metasrv.Incarnation
	// firstHeardAt and heardAt are its first and its latest heartbeat in this term.
	firstHeardAt, heardAt time.Time
}

// Arrival is what one heartbeat of a datanode says about outages.
type Arrival struct {
	Incarnation metasrv.Incarnation
	At          time.Time
	// Delay is how much later than expected the heartbeat has arrived. It excludes the delays of
	// the metasrv leader, and is 0 for the first heartbeat of a process.
	Delay time.Duration
	// Overloaded is HealthReport.overloaded.
	Overloaded bool
	// Unreachable has the peers that don't respond to pings. Dropped is true for the peers whose
	// followers the heartbeat leaves out of an in-sync set.
	Unreachable []*metasrvpb.UnreachablePeer
	Dropped     map[metasrv.NodeID]bool
}

// RecordArrival stores the outages that a heartbeat shows. A new process has no probation.
func (g *Registry) RecordArrival(id metasrv.NodeID, a Arrival) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p, known := g.processes[id]
	if !known || p.incarnation != a.Incarnation {
		p = process{incarnation: a.Incarnation, firstHeardAt: a.At}
	}
	p.heardAt = a.At
	g.processes[id] = p
	if a.Delay >= minOverloadedOutage || a.Delay >= minOutage && !a.Overloaded {
		heartbeats := path{to: id}
		g.flaps[heartbeats] = g.flaps[heartbeats].withOutage(a.At.Add(-a.Delay), a.At, true)
	}
	for _, unreachable := range head(a.Unreachable) {
		peer := metasrv.NodeID(unreachable.GetNodeId())
		silence := millis(unreachable.GetDurationMs())
		if peer != id && g.reports(a.At).wasHeard(peer) && (silence >= minOutage || a.Dropped[peer]) {
			g.recordLinkOutage(path{id, peer}, a.At.Add(-silence), a.At, a.Dropped[peer])
		}
	}
}

// recordLinkOutage stores an outage between two datanodes. g.mu is held.
func (g *Registry) recordLinkOutage(p path, began, now time.Time, dropped bool) {
	g.flaps[p] = g.flaps[p].withOutage(began, now, dropped)
	if heartbeats, ok := g.flaps[path{to: p.to}]; ok && dropped {
		heartbeats.stalledWrites = true
		g.flaps[path{to: p.to}] = heartbeats
	}
}

// ResumeProbation continues the probation of a flapping process from an earlier term.
// stalledWrites is what Verdict.HasStalledWrites has reported in that term.
func (g *Registry) ResumeProbation(id metasrv.NodeID, incarnation metasrv.Incarnation, left time.Duration, stalledWrites bool, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, known := g.processes[id]; !known {
		g.processes[id] = process{incarnation: incarnation, firstHeardAt: now, heardAt: now}
	}
	g.flaps[path{to: id}] = flap{
		first: now, last: now, failures: flapFailures, until: now.Add(min(left, MaxFlapProbation)), stalledWrites: stalledWrites, inherited: true,
	}
}

// forgetOldOutages deletes the flaps that have ended, and the flaps of earlier processes. g.mu is
// held.
func (g *Registry) forgetOldOutages(now time.Time) {
	maps.DeleteFunc(g.processes, func(_ metasrv.NodeID, p process) bool { return now.Sub(p.heardAt) > MaxFlapProbation })
	maps.DeleteFunc(g.flaps, func(p path, f flap) bool {
		hasEnded := now.Sub(f.last) > flapWindow && now.After(f.until)
		return hasEnded || f.first.Before(g.processes[p.to].firstHeardAt) || f.first.Before(g.processes[p.from].firstHeardAt)
	})
}
