package monitor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/stopcost"
	"github.com/metasrv/metasrv/internal/stops"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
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

	// assumedMembers and assumedNodes count as working, but have not been probed yet.
	assumedMembers []string
	assumedNodes   []metasrv.NodeID
	// assumesLinks is true if the majority needs links that have not been probed yet.
	assumesLinks bool
}

// stopEvidence has the results of the probes for one request.
type stopEvidence struct {
	members map[string]memberState
	// nodes tells for each probed node whether it has responded.
	nodes map[metasrv.NodeID]bool
}

// PlanStop finds what the stop of targets would cost, on top of the reserved stops. A yes relies
// only on members, links between members, and nodes that have passed a probe during the call.
func (m *Monitor) PlanStop(ctx context.Context, t *member.Term, targets stops.Targets) (StopPlan, error) {
	if n := len(targets.GetNodeIds()) + len(targets.GetMemberIds()); n == 0 || n > maxStopTargets {
		return StopPlan{}, metasrv.InvalidArgument("node_ids", "must name 1 to %d nodes and members together with member_ids, not %d", maxStopTargets, n)
	}
	evidence := stopEvidence{members: map[string]memberState{}, nodes: map[metasrv.NodeID]bool{}}
	for {
		plan, err := m.planStopWith(ctx, t, targets, evidence)
		if err != nil || !plan.Verdict.Ok || len(plan.assumedMembers)+len(plan.assumedNodes) == 0 {
			return plan, err
		}
		m.probeAssumed(ctx, t, plan, evidence)
	}
}

// probeAssumed probes the members and nodes on which plan relies, and adds the results to evidence.
func (m *Monitor) probeAssumed(ctx context.Context, t *member.Term, plan StopPlan, evidence stopEvidence) {
	var members sync.WaitGroup
	defer members.Wait()
	members.Go(func() { maps.Copy(evidence.members, m.probeMembers(ctx, plan.assumedMembers, plan.assumesLinks)) })
	for _, id := range plan.assumedNodes {
		evidence.nodes[id] = true
	}
	for _, id := range t.Tracker.AwaitResponses(ctx, plan.assumedNodes) {
		evidence.nodes[id] = false
	}
}

// planStopWith is like PlanStop, but uses the last known state where evidence has none.
func (m *Monitor) planStopWith(ctx context.Context, t *member.Term, targets stops.Targets, evidence stopEvidence) (StopPlan, error) {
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
	for id, probed := range evidence.members {
		if members[id].voter && members[id].fault == "" {
			members[id] = probed
		}
	}
	plan := StopPlan{Current: validStops(view, now, members)}
	plan.Verdict = &metasrvpb.StopVerdict{Reservations: describeStops(plan.Current, now)}
	if err := plan.addMembers(members, slices.Compact(slices.Sorted(slices.Values(targets.GetMemberIds())))); err != nil {
		return StopPlan{}, err
	}
	if err := plan.addNodes(ctx, t, index, slices.Compact(slices.Sorted(slices.Values(targets.GetNodeIds()))), evidence.nodes); err != nil {
		return StopPlan{}, err
	}
	plan.Verdict.Ok = len(plan.Verdict.Reasons) == 0
	return plan, nil
}

func (p *StopPlan) addNodes(ctx context.Context, t *member.Term, index *observed.Index, ids []uint64, responded map[metasrv.NodeID]bool) (err error) {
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
	stop := stopcost.Stop{Nodes: nodes, Reserved: stops.ReservedNodes(index.View, t.Now()), Responded: responded}
	p.assumedNodes, err = stopcost.CheckNodes(ctx, cluster, index, stop, p.Verdict)
	return err
}
