package failover

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
)

// Status summarises the latest failover round.
type Status struct {
	halt   control.Halt
	Failed []metasrv.NodeID
	// Leaderless counts the regions without a working leader, keyed by the reason that prevents
	// failover.
	Leaderless map[string]int
}

// detectMassFailure returns a Halt if more than maxPercent of the datanodes stopped sending
// heartbeats at about the same time. That pattern suggests a fault of the network or of metasrv,
// not of the datanodes.
//
// Only datanodes that use leases are counted. Long-silent nodes are counted only if canFailOver
// reports that one of their regions could fail over.
func detectMassFailure(t *heartbeat.Tracker, statuses []heartbeat.NodeStatus, canFailOver func(metasrv.NodeID) bool, maxPercent uint32, now time.Time) control.Halt {
	var doubtful []heartbeat.NodeStatus
	all, together := 0, t.Config().DownAfter
	for _, s := range statuses {
		if !s.Record.GetInfo().GetKeepsLeases() || s.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE {
			continue
		}
		if all++; t.Silence(s, now) >= t.Config().NearFailureTimeout() {
			doubtful = append(doubtful, s)
		}
	}
	if len(doubtful)*100 <= all*int(maxPercent) {
		return control.Halt{} // avoid canFailOver, which may read all routes
	}
	var silent []time.Duration
	for _, s := range doubtful {
		if silence := t.Silence(s, now); s.Heard && silence <= together || canFailOver(s.ID) {
			silent = append(silent, silence)
		} else {
			all-- // not part of this outage: it went silent earlier, or at an unknown time
		}
	}
	n := maxCountInWindow(silent, together)
	if n < 2 || n*100 <= all*int(maxPercent) {
		return control.Halt{}
	}
	cause := fmt.Sprintf("%d of %d datanodes are silent since about the same time, which is more than %d %%: more likely the network or metasrv is at fault",
		n, all, maxPercent)
	command := fmt.Sprintf("metactl config set max-failed-percent %d", (n*100+all-1)/all)
	return control.NewHalt(control.HaltStorm, cause, "bring them back, or, if they are lost, raise the limit with", command, 0)
}

// maxCountInWindow returns the maximum number of values in any window of length span. It sorts
// times in place.
func maxCountInWindow(times []time.Duration, span time.Duration) int {
	slices.Sort(times)
	found, first := 0, 0
	for last := range times {
		for times[last]-times[first] > span {
			first++
		}
		found = max(found, last-first+1)
	}
	return found
}

// updateHalt recomputes and returns f.halt, which is zero if failover may proceed. It logs each
// transition.
func (f *Loop) updateHalt(plan *planner) (control.Halt, error) {
	p, c, err := control.CurrentHalt(plan.View)
	if err != nil {
		return control.Halt{}, err
	}
	if p.Kind == "" {
		search := &successorSearch{planner: plan}
		canFailOver := func(node metasrv.NodeID) bool { return f.canFailOver(search, node) }
		p = detectMassFailure(f.Tracker, plan.statuses, canFailOver, c.GetMaxFailedPercent(), plan.Now)
	}
	if p.Kind != f.halt.Kind {
		switch p.Kind {
		case "":
			f.Log.Info("regions of failed datanodes are given to others again", "was", f.halt.Kind)
		case control.HaltStorm:
			f.Log.Error("no region is given to another datanode", "why", p.Kind, "reason", p.Reason)
		default:
			f.Log.Warn("no region is given to another datanode", "why", p.Kind, "reason", p.Reason)
		}
	}
	f.halt = p
	return p, nil
}

// publishStatus stores this round's Status, which metrics and the API read.
func (f *Loop) publishStatus(failed []metasrv.NodeID) {
	found := &Status{halt: f.halt, Leaderless: map[string]int{}}
	for _, node := range failed {
		led := f.leaderIndex.regionCount(node)
		if led == 0 {
			continue
		}
		found.Failed = append(found.Failed, node)
		known := f.scans[node]
		switch {
		case f.halt.Kind != "":
			found.Leaderless[f.halt.Kind] += led
		case known != nil:
			for why, n := range known.stuckRegions {
				found.Leaderless[why] += n
			}
		}
	}
	slices.Sort(found.Failed)
	f.RecordMassFailureHalt(f.halt)
	f.status.Store(found)
}

// Status returns the result of the latest round.
func (f *Loop) Status() Status {
	if found := f.status.Load(); found != nil {
		return *found
	}
	return Status{}
}

// LeaderlessRegions returns the total number of regions without a working leader.
func (l Status) LeaderlessRegions() int {
	n := 0
	for count := range maps.Values(l.Leaderless) {
		n += count
	}
	return n
}
