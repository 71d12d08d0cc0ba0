package failover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/plural"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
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

// detectMassFailure returns a Halt if more datanodes than the settings allow stopped sending
// heartbeats at about the same time. That pattern suggests a fault of the network or of metasrv,
// not of the datanodes.
//
// Only datanodes that use leases are counted, unless they were drained and have stopped.
// Long-silent nodes are counted only if canFailOver reports that one of their regions could fail
// over.
func detectMassFailure(
	t *heartbeat.Tracker, statuses []heartbeat.NodeStatus, canFailOver func(metasrv.NodeID) bool, settings *storagepb.ClusterConfig, now time.Time,
) control.Halt {
	var outage control.Outage
	var silent []silentNode
	for _, s := range statuses {
		if !s.Record.GetInfo().GetKeepsLeases() || s.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE || s.HasLeft() {
			continue
		}
		if silence := t.Silence(s, now); silence >= t.Config().NearFailureTimeout() {
			silent = append(silent, silentNode{s, silence})
		} else {
			outage.Add(s, false)
		}
	}
	maxPercent, together := int(settings.GetMaxFailedPercent()), t.Config().DownAfter
	if len(silent)*100 <= (outage.Nodes+len(silent))*maxPercent {
		return control.Halt{} // avoid canFailOver, which may read all routes
	}
	allSilent := len(silent)
	silent = slices.DeleteFunc(silent, func(n silentNode) bool { // it went silent earlier, or at an unknown time
		return (!n.Heard || n.silence > together) && !canFailOver(n.ID)
	})
	from, to := fullestWindow(silent, together)
	for i, n := range silent {
		outage.Add(n.NodeStatus, from <= i && i < to)
	}
	if !outage.Exceeds(settings) {
		return control.Halt{}
	}
	reason := fmt.Sprintf("%d of %d datanodes are silent since about the same time, which is more than %d %%: "+
		"more likely the network or metasrv is at fault", outage.Failed, outage.Nodes, maxPercent)
	if outage.IsDueToStops(settings) {
		reason = fmt.Sprintf("%d of %d datanodes are gone since about the same time, which is more than %d %%: "+
			"%d of them announced an orderly stop, but had not been drained", outage.Failed, outage.Nodes, maxPercent, outage.Stopped)
	}
	if omitted := allSilent - len(silent); omitted > 0 {
		reason += fmt.Sprintf(" (not counting %s without a region that could fail over)", plural.Count(omitted, "silent datanode"))
	}
	return outage.Halt(reason)
}

type silentNode struct {
	heartbeat.NodeStatus
	silence time.Duration
}

// fullestWindow sorts nodes by their silence, and returns the longest range whose silences differ
// by at most span.
func fullestWindow(nodes []silentNode, span time.Duration) (from, to int) {
	slices.SortFunc(nodes, func(a, b silentNode) int { return cmp.Compare(a.silence, b.silence) })
	first := 0
	for last := range nodes {
		for nodes[last].silence-nodes[first].silence > span {
			first++
		}
		if last+1-first > to-from {
			from, to = first, last+1
		}
	}
	return from, to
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
		p = detectMassFailure(f.Tracker, plan.statuses, canFailOver, c, plan.Now)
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
