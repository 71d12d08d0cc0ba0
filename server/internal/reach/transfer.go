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
	// strandedChecks is the number of checks in a row that must find stranded nodes.
	strandedChecks = 3
	// retryPause is the pause after a failed attempt to hand over.
	retryPause = 10 * time.Second
)

// result says which nodes reach only other members than the metasrv leader.
type result struct {
	stranded []uint64
	// target is the follower that should lead because of them, or "".
	target string
}

// evaluate compares the nodes that reach the leader with those that search for it elsewhere.
func evaluate(connected map[uint64]bool, members []raftfsm.Member, isFrontend func(node uint64) bool) (r result) {
	weigh := func(nodes []uint64) (weight int) {
		for _, node := range nodes {
			switch {
			case node == anyClient:
				weight++
			case isFrontend(node):
				weight += 2
			default:
				weight += 2 * maxTracked
			}
		}
		return weight
	}
	kept := sync.OnceValue(func() int { return weigh(slices.Collect(maps.Keys(connected))) })
	var best raftfsm.Member
	bestWeight := 0
	for _, m := range members {
		stranded := slices.DeleteFunc(slices.Clone(m.Report.GetSearchingNodeIds()), func(node uint64) bool { return connected[node] })
		r.stranded = append(r.stranded, stranded...)
		if len(stranded) == 0 || weigh(stranded) <= kept() || !m.Voter || m.NotReady != "" || m.DiskFull {
			continue
		}
		if own, other := m.Report.GetLeaderPriority(), best.Report.GetLeaderPriority(); r.target == "" || own > other || own == other && weigh(stranded) > bestWeight {
			best, bestWeight, r.target = m, weigh(stranded), m.Record.GetId()
		}
	}
	slices.Sort(r.stranded)
	r.stranded = slices.Compact(r.stranded)
	return r
}

// Leader is the metasrv leader, as Run needs it.
type Leader interface {
	Members() []raftfsm.Member
	// TryTransfer transfers the leadership, and reports whether that has worked.
	TryTransfer(ctx context.Context, log *slog.Logger, to string) bool
}

// Run hands the leadership over if nodes reach only other members, until ctx ends.
func (t *Tracker) Run(ctx context.Context, leader Leader, isFrontend func(node uint64) bool, log *slog.Logger) {
	// After a handover, the stranded nodes are remembered until one of them calls. If the term ends
	// otherwise, the next leader decides again.
	handsOver := false
	defer func() {
		if !handsOver {
			t.setStranded(nil)
		}
	}()
	// Nodes and other clients need some time to find a new leader.
	t.record(anyClient, 0)
	control.Pause(ctx, searchingGap)
	for checks := 0; control.Pause(ctx, checkPeriod); {
		r := evaluate(t.connected(time.Now()), leader.Members(), isFrontend)
		handsOver = r.target != ""
		if checks++; len(r.stranded) == 0 {
			checks = 0
		}
		if checks < strandedChecks {
			t.setStranded(nil)
			continue
		}
		t.setStranded(r.stranded)
		if r.target == "" {
			continue
		}
		log.Warn("this member hands the metasrv leadership over, because its clients reach only other members", "to", r.target, "nodes", len(WithoutClients(r.stranded)))
		if !leader.TryTransfer(ctx, log, r.target) {
			control.Pause(ctx, retryPause)
		}
	}
}
