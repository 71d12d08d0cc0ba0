package server

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/scheduler/control"
)

// Raft works through its own port. So the metasrv leader stays in office while a firewall drops the
// packets for its client port, and all leases end. The nodes then keep asking the followers for the
// leader, and the followers report that. The leader hands over to a follower that more nodes reach
// than reach the leader. Datanodes count before frontends, because only they have leases. Each such
// step reaches more nodes, so the leadership doesn't bounce. Other clients count only if nobody
// reaches the leader.

const (
	reachPeriod = time.Second
	// strandedLooks is the number of looks in a row that must find stranded nodes.
	strandedLooks = 3
	// strandedPause is the pause after a failed attempt to hand over.
	strandedPause = 10 * time.Second
	// handOverTime limits one attempt.
	handOverTime = 10 * time.Second
)

// reach says which nodes reach only other members than the metasrv leader.
type reach struct {
	stranded []uint64
	// better is the follower that should lead because of them, or "".
	better string
}

// judgeReach compares the nodes that reach the leader with those that search for it elsewhere.
func judgeReach(present map[uint64]bool, members []raftfsm.Member, isFrontend func(node uint64) bool) (r reach) {
	weigh := func(nodes []uint64) (weight int) {
		for _, node := range nodes {
			switch {
			case node == anyClient:
				weight++
			case isFrontend(node):
				weight += 2
			default:
				weight += 2 * maxVisitors
			}
		}
		return weight
	}
	kept := sync.OnceValue(func() int { return weigh(slices.Collect(maps.Keys(present))) })
	var best raftfsm.Member
	most := 0
	for _, m := range members {
		stranded := slices.DeleteFunc(slices.Clone(m.Report.GetSearchingNodeIds()), func(node uint64) bool { return present[node] })
		r.stranded = append(r.stranded, stranded...)
		if len(stranded) == 0 || weigh(stranded) <= kept() || !m.Voter || m.NotReady != "" || m.DiskFull {
			continue
		}
		if own, other := m.Report.GetLeaderPriority(), best.Report.GetLeaderPriority(); r.better == "" || own > other || own == other && weigh(stranded) > most {
			best, most, r.better = m, weigh(stranded), m.Record.GetId()
		}
	}
	slices.Sort(r.stranded)
	r.stranded = slices.Compact(r.stranded)
	return r
}

// watchReach hands the leadership over if nodes reach only other members, until ctx ends.
func (s *services) watchReach(ctx context.Context, t *term) {
	// After a handover, the missed nodes stay until one of them calls. If the term ends otherwise,
	// the next leader judges anew.
	handsOver := false
	defer func() {
		if !handsOver {
			s.visitors.miss(nil)
		}
	}()
	isFrontend := func(node uint64) bool {
		status, err := t.Tracker.Node(s.node.View(), metasrv.NodeID(node), time.Now())
		return err == nil && status.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	}
	// Nodes and other clients need some time to find a new leader.
	s.visitors.record(anyClient, 0)
	control.Pause(ctx, searchingGap)
	for looks := 0; control.Pause(ctx, reachPeriod); {
		r := judgeReach(s.visitors.present(time.Now()), s.node.Members(), isFrontend)
		handsOver = r.better != ""
		if looks++; len(r.stranded) == 0 {
			looks = 0
		}
		if looks < strandedLooks {
			s.visitors.miss(nil)
			continue
		}
		s.visitors.miss(r.stranded)
		if r.better == "" {
			continue
		}
		t.Log.Warn("this member hands the metasrv leadership over, because its clients reach only other members", "to", r.better, "nodes", len(withoutClients(r.stranded)))
		if !s.tryTransfer(ctx, t.Log, r.better) {
			control.Pause(ctx, strandedPause)
		}
	}
}

// tryTransfer transfers the leadership to a member, and reports whether that has worked. It logs a
// failure.
func (s *services) tryTransfer(ctx context.Context, log *slog.Logger, to string) bool {
	bounded, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	_, err := s.node.TransferLeadership(bounded, to)
	if err != nil && ctx.Err() == nil {
		log.Warn("the metasrv leadership was not handed over", "error", err)
	}
	return err == nil
}
