package monitor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/stopcost"
	"github.com/metasrv/metasrv/internal/stops"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// maxStopTargets limits the nodes and members of one request.
const maxStopTargets = 10_000

// StopPlan is the result of PlanStop.
type StopPlan struct {
	Verdict *metasrvpb.StopVerdict
	// Current has the valid reservations. Wanted has one for each target, without holder and
	// deadline.
	Current *storagepb.StopReservations
	Wanted  []*storagepb.StopRecord
}

// PlanStop finds what the stop of targets would cost, on top of the reserved stops.
func (m *Monitor) PlanStop(ctx context.Context, t *member.Term, targets stops.Targets) (StopPlan, error) {
	if n := len(targets.GetNodeIds()) + len(targets.GetMemberIds()); n == 0 || n > maxStopTargets {
		return StopPlan{}, metasrv.InvalidArgument("node_ids", "must name 1 to %d nodes and members together with member_ids, not %d", maxStopTargets, n)
	}
	view, leave, err := m.member.BeginLeaderScan(ctx, nil)
	if err != nil {
		return StopPlan{}, err
	}
	defer leave()
	index, err := m.member.ReplicaCounter().Index(ctx)
	if err != nil {
		return StopPlan{}, err
	}
	view.View = index.View
	now, members := t.Now(), m.memberStates()
	plan := StopPlan{Verdict: &metasrvpb.StopVerdict{}, Current: stops.Current(view, now)}
	plan.Current.Stops = slices.DeleteFunc(plan.Current.Stops, func(s *storagepb.StopRecord) bool {
		process := members[s.MemberId].processID
		return process != 0 && s.ProcessId != 0 && process != s.ProcessId // the member has restarted
	})
	for _, s := range plan.Current.Stops {
		plan.Verdict.Reservations = append(plan.Verdict.Reservations,
			&metasrvpb.StopReservation{NodeId: s.NodeId, MemberId: s.MemberId, Holder: s.Holder, RemainingMs: s.DeadlineMs - uint64(now)})
	}
	if err := plan.addMembers(members, slices.Compact(slices.Sorted(slices.Values(targets.GetMemberIds())))); err != nil {
		return StopPlan{}, err
	}
	if err := plan.addNodes(ctx, t, index, slices.Compact(slices.Sorted(slices.Values(targets.GetNodeIds())))); err != nil {
		return StopPlan{}, err
	}
	plan.Verdict.Ok = len(plan.Verdict.Reasons) == 0
	return plan, nil
}

func (p *StopPlan) addNodes(ctx context.Context, t *member.Term, index *observed.Index, ids []uint64) error {
	if len(ids) == 0 {
		return nil
	}
	nodes := seq.Map(ids, func(id uint64) metasrv.NodeID { return metasrv.NodeID(id) })
	halt := t.Halt(index.View)
	for _, id := range nodes {
		node, _ := heartbeat.Registration(index.View, id) // CheckNodes refuses an unknown node
		p.Wanted = append(p.Wanted, &storagepb.StopRecord{NodeId: uint64(id), ProcessId: uint64(node.Incarnation)})
		// A handover needs no failover. Datanodes without abilities are too old to ask for one.
		record, _ := heartbeat.Node(index.View, id)
		handsOver := len(record.GetInfo().GetAbilities()) > 0 && halt.Kind != control.HaltQuarantine
		if halt.Kind != "" && (node.GroupWriter || node.KeepsLeases && !handsOver) {
			p.Verdict.Reasons = append(p.Verdict.Reasons, fmt.Sprintf("no other node would take over from node %d, because %s", id, halt.Reason))
		}
	}
	cluster := observed.New(index.View, t.Tracker, nil, time.Now())
	return stopcost.CheckNodes(ctx, cluster, index, nodes, stops.ReservedNodes(index.View, t.Now()), p.Verdict)
}

// memberState is what a stop depends on. processID is 0 if it is unknown.
type memberState struct {
	voter, works bool
	processID    uint64
}

func (m *Monitor) memberStates() map[string]memberState {
	states := map[string]memberState{}
	for _, other := range m.member.Members() {
		states[other.Record.GetId()] = memberState{other.Voter, m.isWorking(other), other.Report.GetProcessId()}
	}
	states[m.member.ID()] = memberState{true, m.member.Status().DiskFull == nil, m.member.Status().Process}
	return states
}

// isWorking reports whether another member is known to be able to store entries.
func (m *Monitor) isWorking(other raftfsm.Member) bool {
	reports := other.Report != nil || m.member.View().ClusterVersion() < stops.MinVersion // early releases send no report
	return reports && other.Silent == 0 && other.NotReady == "" && !other.DiskFull
}

func (p *StopPlan) addMembers(members map[string]memberState, ids []string) error {
	for _, id := range ids {
		state, known := members[id]
		if !known {
			return metasrv.ErrMemberNotFound.With("the cluster has no member %q", id)
		}
		p.Wanted = append(p.Wanted, &storagepb.StopRecord{MemberId: id, ProcessId: state.processID})
	}
	voters, left, absent := 0, 0, ""
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if !members[id].voter {
			continue
		}
		switch voters++; {
		case slices.Contains(ids, id):
		case slices.ContainsFunc(p.Current.Stops, func(s *storagepb.StopRecord) bool { return s.MemberId == id }):
			absent += "; the stop of " + id + " is reserved"
		case !members[id].works:
			absent += "; " + id + " is not ready"
		default:
			left++
		}
	}
	if majority := voters/2 + 1; left < majority && slices.ContainsFunc(ids, func(id string) bool { return members[id].voter }) {
		p.Verdict.Reasons = append(p.Verdict.Reasons, fmt.Sprintf("%d of %d voters would be left, but the majority is %d%s", left, voters, majority, absent))
	}
	return nil
}
