package reach

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	checkPeriod = time.Second
	// failedChecksBeforeTransfer is the number of consecutive checks that must find cut-off nodes
	// before leadership is transferred.
	failedChecksBeforeTransfer = 3
	// transferRetryDelay is the delay after a failed leadership transfer.
	transferRetryDelay = 10 * time.Second
)

// checkResult is the outcome of one reachability check. cutOff lists the nodes that reach a
// follower but not the leader.
type checkResult struct {
	cutOff []uint64
	// target is the follower to transfer leadership to, or "" for no transfer.
	target string
}

// evaluateReachability finds the nodes that reach only followers, and picks a follower to take
// over. A follower qualifies if more of these nodes reach it than there are nodes connected to the
// leader. In this count, one datanode outweighs all frontends.
func evaluateReachability(connected map[uint64]bool, members []raftfsm.Member, isFrontend func(node uint64) bool) (r checkResult) {
	weigh := func(nodes []uint64) (weight int) {
		for _, node := range nodes {
			switch {
			case node == nonNodeClientID:
				weight++
			case isFrontend(node):
				weight += 2
			default:
				weight += 2 * maxTrackedNodes
			}
		}
		return weight
	}
	kept := sync.OnceValue(func() int { return weigh(slices.Collect(maps.Keys(connected))) })
	var best raftfsm.Member
	bestWeight := 0
	for _, m := range members {
		cutOff := slices.DeleteFunc(slices.Clone(m.Report.GetSearchingNodeIds()), func(node uint64) bool { return connected[node] })
		r.cutOff = append(r.cutOff, cutOff...)
		if len(cutOff) == 0 || weigh(cutOff) <= kept() || !m.Voter || m.NotReady != "" || m.DiskFull {
			continue
		}
		if own, other := m.Report.GetLeaderPriority(), best.Report.GetLeaderPriority(); r.target == "" || own > other || own == other && weigh(cutOff) > bestWeight {
			best, bestWeight, r.target = m, weigh(cutOff), m.Record.GetId()
		}
	}
	slices.Sort(r.cutOff)
	r.cutOff = slices.Compact(r.cutOff)
	return r
}

// Leader is the subset of member.Member that Tracker.Run uses.
type Leader interface {
	Members() []raftfsm.Member
	// TryTransferLeadership transfers leadership to the given member and reports whether it
	// succeeded.
	TryTransferLeadership(ctx context.Context, log *slog.Logger, to string) bool
}

// Run periodically checks whether nodes can reach this leader, and transfers leadership if a
// follower is more reachable. It returns when ctx is done.
func (t *Tracker) Run(ctx context.Context, leader Leader, isFrontend func(node uint64) bool, log *slog.Logger) {
	// On exit, keep reporting the cut-off nodes only if they caused the leadership transfer.
	// Otherwise clear them, because the next leader evaluates reachability afresh.
	handsOver := false
	defer func() {
		if !handsOver {
			t.setCutOffNodes(nil)
		}
	}()
	// Wait before the first check, because clients need time to find a new leader.
	t.record(nonNodeClientID, 0)
	control.Pause(ctx, nodeMaxCallGap)
	for checks := 0; control.Pause(ctx, checkPeriod); {
		r := evaluateReachability(t.connectedNodes(time.Now()), leader.Members(), isFrontend)
		handsOver = r.target != ""
		if checks++; len(r.cutOff) == 0 {
			checks = 0
		}
		if checks < failedChecksBeforeTransfer {
			t.setCutOffNodes(nil)
			continue
		}
		t.setCutOffNodes(r.cutOff)
		if r.target == "" {
			continue
		}
		log.Warn("this member hands the metasrv leadership over, because its clients reach only other members", "to", r.target, "nodes", len(WithoutPseudoNodeID(r.cutOff)))
		if !leader.TryTransferLeadership(ctx, log, r.target) {
			control.Pause(ctx, transferRetryDelay)
		}
	}
}
