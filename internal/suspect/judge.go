package suspect

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// slowConfirmTime is how long slow storage is watched. Other symptoms need Reports.maxAge.
	slowConfirmTime = 10 * time.Second
	// clearTime is how long a finding outlasts its symptom.
	clearTime = 3 * time.Second
	// A probation doubles if the party relapses within maxProbation after its end.
	minProbation, maxProbation = 30 * time.Second, 16 * time.Minute
	// At most one of maxShareDivisor nodes is a suspect.
	maxShareDivisor = 3
	// OverloadFactor is how much longer an overloaded node may take for everything.
	OverloadFactor = 4
	// A crash loop is crashLoopRestarts within crashLoopWindow. It ends after stableUptime.
	crashLoopRestarts             = 3
	crashLoopWindow, stableUptime = time.Minute, 15 * time.Second
)

// Reports is the input of Judge.
type Reports struct {
	Now time.Time
	// Interval is the time between heartbeats.
	Interval time.Duration
	Nodes    map[metasrv.NodeID]Node
	// FrontendLinks has the datanodes that frontends can't reach.
	FrontendLinks []Link
}

// Node is what metasrv knows about a datanode that sends health reports.
type Node struct {
	Addr        string
	Incarnation metasrv.Incarnation
	// Stopping is true if the process has announced an orderly stop.
	Stopping bool
	// WriteLoad is in write capacity units per second.
	WriteLoad float64
	// Report has arrived at ReportedAt. The process has sent heartbeats without a gap since UpSince.
	Report              *metasrvpb.HealthReport
	ReportedAt, UpSince time.Time
	// Restarts has the times of the last unannounced restarts, oldest first.
	Restarts []time.Time
}

// maxAge is how long a report counts. In that time, each running node sends two new ones.
func (r Reports) maxAge() time.Duration { return max(r.Interval, time.Second) * 5 / 2 }

func (r Reports) isCurrent(n Node) bool {
	return n.Report != nil && r.Now.Sub(n.ReportedAt) <= r.maxAge()
}

// discount returns the part of a delay that the node's load doesn't explain.
func (n Node) discount(delay time.Duration) time.Duration {
	if n.Report.GetOverloaded() {
		return delay / OverloadFactor
	}
	return delay
}

// Judge weighs the reports, and returns the verdict that follows the previous one.
func Judge(previous Verdict, r Reports) Verdict {
	v := Verdict{symptoms: map[Party]Finding{}, probations: map[Party]probation{}}
	networkSymptoms, links := r.networkSymptoms()
	for _, f := range slices.Concat(r.storageSymptoms(), r.crashLoops(), networkSymptoms) {
		if worse, ok := v.symptoms[f.Party]; ok && worse.Cause <= f.Cause {
			continue
		}
		before := previous.symptoms[f.Party]
		f.Since, f.lastSeen, f.Suspect = cmp.Or(before.Since, r.Now), r.Now, before.Suspect
		f.confirmed = before.confirmed || r.Now.Sub(f.Since) >= r.confirmTime(f.Cause)
		v.symptoms[f.Party] = f
	}
	v.FailedLinks = links
	v.carryOver(previous, r.Now)
	v.chooseSuspects(r)
	return v
}

func (r Reports) confirmTime(c Cause) time.Duration {
	switch c {
	case StorageFails, CrashLoop:
		return 0
	case StorageSlow:
		return max(slowConfirmTime, r.maxAge())
	default:
		return r.maxAge()
	}
}

func (r Reports) crashLoops() (found []Finding) {
	for id, n := range r.Nodes {
		if len(n.Restarts) < crashLoopRestarts {
			continue
		}
		first, last := n.Restarts[len(n.Restarts)-crashLoopRestarts], n.Restarts[len(n.Restarts)-1]
		if last.Sub(first) <= crashLoopWindow && r.Now.Sub(last) <= stableUptime {
			evidence := fmt.Sprintf("it has restarted %d times in %s", crashLoopRestarts, round(last.Sub(first)))
			found = append(found, Finding{Party: Party{Node: id}, Cause: CrashLoop, Evidence: evidence})
		}
	}
	return found
}

// carryOver keeps the findings whose symptoms have just ended, and starts the probations of cleared
// suspects.
func (v *Verdict) carryOver(previous Verdict, now time.Time) {
	for party, p := range previous.probations {
		if now.Sub(p.until) < maxProbation {
			v.probations[party] = p
		}
	}
	for party, f := range previous.symptoms {
		if _, lasts := v.symptoms[party]; lasts || !f.confirmed && f.Cause != StorageSlow {
			continue
		}
		wait, lastProbation := clearTime, v.probations[party].length
		if f.Suspect && f.Cause == StorageSlow {
			wait = max(wait, lastProbation)
		}
		if now.Sub(f.lastSeen) < wait {
			v.symptoms[party] = f
		} else if f.Suspect {
			length := min(max(minProbation, 2*lastProbation), maxProbation)
			v.probations[party] = probation{now.Add(length), length}
		}
	}
}

// chooseSuspects lists the confirmed findings, and marks the suspects among them.
func (v *Verdict) chooseSuspects(r Reports) {
	affected, chosen := map[metasrv.NodeID]bool{}, map[metasrv.NodeID]bool{}
	for _, f := range v.symptoms {
		if f.Cause != StorageFails {
			affected[f.Node] = true
		}
		if f.confirmed {
			v.Findings = append(v.Findings, f)
		}
	}
	nodes := 0
	for id, n := range r.Nodes {
		if affected[id] || r.isCurrent(n) {
			nodes++
		}
	}
	slices.SortFunc(v.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Cause, b.Cause), a.Since.Compare(b.Since), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Replica, b.Replica))
	})
	widespread, limit := 2*len(affected) > nodes, max(1, nodes/maxShareDivisor)
	for i, f := range v.Findings {
		switch {
		case f.Cause == StorageFails:
			f.Suspect = true
		case widespread && !f.Suspect, !chosen[f.Node] && len(chosen) == limit:
			f.Suspect = false
		default:
			f.Suspect, chosen[f.Node] = true, true
		}
		v.Findings[i], v.symptoms[f.Party] = f, f
	}
}

// millis converts a reported duration, which may be too large for a time.Duration.
func millis(ms uint64) time.Duration {
	return time.Duration(min(ms, math.MaxUint32)) * time.Millisecond
}

// round shortens a duration for a message.
func round(d time.Duration) time.Duration {
	if d < time.Second {
		return d.Round(100 * time.Microsecond)
	}
	return d.Round(100 * time.Millisecond)
}
