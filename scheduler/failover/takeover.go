package failover

import (
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A Takeover is reported after takeoverQuietTime without progress, or after takeoverStallTime if an
// elected replica doesn't lead yet.
const (
	takeoverQuietTime = minRescanBackoff + 5*Period
	takeoverStallTime = 10 * time.Second
)

// TakeoverCause says why a node's regions have got other leaders.
type TakeoverCause int

// The node was silent, could not serve the regions, or was stopping in order.
const (
	NodeSilent TakeoverCause = iota + 1
	NodeUnable
	NodeStopping
)

// Takeover sums up the elections that have replaced one node as a region leader.
type Takeover struct {
	Node  metasrv.NodeID
	Cause TakeoverCause
	// Began is the node's last heartbeat, its first symptom, or the start of its stop. If
	// BeganEarlier is true, that time is unknown, and is before Began.
	Began        time.Time
	BeganEarlier bool
	// Ended is when the last elected replica began to lead.
	Ended time.Time
	// Elected counts the elections. Leading counts those whose replica began to lead, and Unclean
	// those whose replica was not in sync.
	Elected, Leading, Unclean int
	// Leaderless is the number of regions of a silent node that could not fail over.
	Leaderless int
	Tables     map[metasrv.TableID]bool
}

// Observer is told what a Loop has done. Its methods must be safe for concurrent use, and must
// not block.
type Observer interface {
	TookOver(Takeover)
	// Recovered gets the regions that one request of an operator has recovered.
	Recovered([]*metasrvpb.RegionRecovery)
}

// trackElection tracks a committed election until its replica leads.
func (f *Loop) trackElection(e plannedElection) {
	now := time.Now()
	if e.node == e.newLeaderNode { // a handover was given up
		f.pending.add(e, &Takeover{})
		return
	}
	t := f.takeovers[e.node]
	if t == nil {
		t = f.newTakeover(e.node, now)
		f.takeovers[e.node] = t
	}
	t.Elected++
	if e.change.GetElect().GetUnclean() {
		t.Unclean++
	}
	t.Ended, t.Tables[e.region().Table()] = now, true
	f.pending.add(e, t)
}

func (f *Loop) newTakeover(node metasrv.NodeID, now time.Time) *Takeover {
	t := &Takeover{Node: node, Cause: NodeUnable, Began: now, BeganEarlier: true, Tables: map[metasrv.TableID]bool{}}
	status, _ := f.Tracker.Node(f.View(), node, now) // a removed node has no status
	switch {
	case f.Tracker.HasFailed(node, now):
		t.Cause, t.Began, t.BeganEarlier = NodeSilent, now.Add(-max(status.Unreported, f.Tracker.Silence(status, now))), !status.Heard
	case !status.StoppingSince.IsZero():
		t.Cause, t.Began, t.BeganEarlier = NodeStopping, status.StoppingSince, false
	default:
		for _, found := range f.Tracker.Suspects().Verdict().Findings {
			if found.Node == node && found.Since.Before(t.Began) {
				t.Began = found.Since // a fault is older than its first symptom
			}
		}
	}
	return t
}

// reportTakeovers passes the finished takeovers to the Observer.
func (f *Loop) reportTakeovers(now time.Time) {
	for node, t := range f.takeovers {
		if !f.isFinished(t, now) {
			continue
		}
		delete(f.takeovers, node)
		if k := f.scans[node]; k != nil {
			for _, regions := range k.stuckRegions {
				t.Leaderless += regions
			}
		}
		if f.Observer != nil {
			f.Observer.TookOver(*t)
		}
	}
}

func (f *Loop) isFinished(t *Takeover, now time.Time) bool {
	k := f.scans[t.Node]
	switch {
	case k != nil && k.scan != nil && f.leaderIndex.leadsAnyRegion(t.Node) && f.halt.Kind == "":
		return false
	case t.Leading < t.Elected:
		return now.Sub(t.Ended) >= takeoverStallTime
	case k != nil && !f.leaderIndex.leadsAnyRegion(t.Node):
		return true
	}
	return now.Sub(t.Ended) >= takeoverQuietTime
}
