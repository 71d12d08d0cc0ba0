package monitor

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
)

// GroupInfo converts the datanode group g to its API message. The metasrv leader adds the live
// status from heartbeats.
func (m *Monitor) GroupInfo(view state.View, g *storagepb.GroupRecord) (*metasrvpb.GroupInfo, error) {
	info, remedy, err := m.inspectGroup(view, g)
	if remedy.Command != "" {
		info.Problem += fmt.Sprintf(". %s: %s", remedy.Advice, remedy.Command)
	}
	return info, err
}

// inspectGroup is like GroupInfo, but returns the remedy separately from the problem.
func (m *Monitor) inspectGroup(view state.View, g *storagepb.GroupRecord) (*metasrvpb.GroupInfo, heartbeat.GroupRemedy, error) {
	t := m.member.Term()
	if t == nil {
		return &metasrvpb.GroupInfo{Status: heartbeat.GroupView{Group: g}.Status(view)}, heartbeat.GroupRemedy{}, nil
	}
	now := time.Now()
	seen, err := t.Tracker.GroupView(view, g, now)
	if err != nil {
		return nil, heartbeat.GroupRemedy{}, err
	}
	seen.Paused = m.member.PauseReason(view)
	plan := seen.Plan(t.Tracker.Config())
	info := &metasrvpb.GroupInfo{Status: seen.Status(view), Writing: seen.HasActiveWriter(), Problem: plan.Problem}
	if plan.Waits != "" {
		info.Problem = fmt.Sprintf("%s; it waits until %s for the last lease of that node",
			plan.Waits, observed.ClockTime(t.Tracker.LeaseEnd(metasrv.NodeID(g.WriterNodeId)), now))
	}
	if info.Problem == "" && g.Restored && g.Epoch == 0 && machine.QuarantineRecord(view) != nil {
		info.Problem = "it gets its first writer when the quarantine ends, because a node with writes may still report"
		plan.Remedy = heartbeat.GroupRemedy{Advice: "See what the restore waits for", Command: "metactl quarantine show"}
	}
	if g.SuccessorNodeId != 0 {
		info.Successor = &metasrvpb.Peer{Id: g.SuccessorNodeId, Addr: member.NodeAddressLookup(view)(metasrv.NodeID(g.SuccessorNodeId))}
	}
	if g.WriterNodeId != 0 {
		info.LeaseLeftMs = MillisUntil(t.Tracker.LeaseEnd(metasrv.NodeID(g.WriterNodeId)), now)
	}
	return info, plan.Remedy, nil
}

// maxGroupProblems is the maximum number of datanode group problems in a status response.
const maxGroupProblems = 10

// groupProblems describes each datanode group that is unwritable or has out-of-sync nodes. It skips
// groups without lease support, because metasrv elects no writer for them.
func (m *Monitor) groupProblems(view state.View) (problems []health.Problem) {
	for g, err := range heartbeat.Groups(view) {
		if err != nil || len(problems) == maxGroupProblems {
			break
		}
		if g.Epoch == 0 && !g.Restored || len(g.Members) == 0 {
			continue
		}
		info, remedy, err := m.inspectGroup(view, g)
		var behind []uint64
		for _, other := range g.Members {
			if !other.InSync {
				behind = append(behind, other.NodeId)
			}
		}
		addOutage := func(text string) {
			problems = append(problems, health.GroupUnhealthy(g.Name, text, remedy.Advice, remedy.Command).AsOutage())
		}
		switch {
		case err != nil:
		case info.Problem != "":
			addOutage(fmt.Sprintf("group %s can't be written: %s", g.Name, info.Problem))
		case g.Epoch == 0:
		case !info.Writing:
			addOutage(fmt.Sprintf("group %s can't be written: its writer, node %d, has not begun to write", g.Name, g.WriterNodeId))
		case info.LeaseLeftMs == 0:
			addOutage(fmt.Sprintf("group %s can't be written: the lease of its writer, node %d, has expired", g.Name, g.WriterNodeId))
		case len(behind) > 0:
			text := fmt.Sprintf("nodes %v of group %s are not in sync", behind, g.Name)
			problems = append(problems, health.GroupUnhealthy(g.Name, text, remedy.Advice, remedy.Command))
		}
	}
	return problems
}

// MillisUntil returns the milliseconds from now until end, or 0 if end has passed.
func MillisUntil(end, now time.Time) uint64 {
	return uint64(max(0, end.Sub(now).Milliseconds()))
}
