package decision_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
)

const (
	proposed = metasrvpb.DecisionState_DECISION_STATE_PROPOSED
	admitted = metasrvpb.DecisionState_DECISION_STATE_ADMITTED
	running  = metasrvpb.DecisionState_DECISION_STATE_RUNNING
	done     = metasrvpb.DecisionState_DECISION_STATE_DONE
	failed   = metasrvpb.DecisionState_DECISION_STATE_FAILED
	rejected = metasrvpb.DecisionState_DECISION_STATE_REJECTED
	expired  = metasrvpb.DecisionState_DECISION_STATE_EXPIRED

	balance  = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE
	relief   = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF
	split    = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT
	capacity = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
)

// cluster is a state machine with decisions. The kinds of procedure commands stand for the changes
// that procedures make.
type cluster struct {
	*memory.Node
	t *testing.T
}

func newCluster(t *testing.T) cluster {
	return cluster{memory.New(decision.NewApplier(), procedures{}), t}
}

func (c cluster) propose(kind storagepb.CommandKind, cmd, result proto.Message) error {
	c.t.Helper()
	before := c.View().Revision()
	r, err := c.Propose(c.t.Context(), state.Proposal{Kind: kind, Payload: cmd})
	if err != nil {
		if c.View().Revision() != before {
			c.t.Errorf("%s was refused (%v), but changed the state", kind, err)
		}
		return err
	}
	return r.Decode(result)
}

func (c cluster) record(list ...*metasrvpb.Decision) []*metasrvpb.Decision {
	c.t.Helper()
	result := &storagepb.RecordDecisionsResult{}
	if err := c.propose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: list}, result); err != nil {
		c.t.Fatal(err)
	}
	return result.Decisions
}

func (c cluster) review(id uint64, approve bool) error {
	return c.propose(storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, &storagepb.ReviewDecision{
		DecisionId: id, Approve: approve, Reviewer: "ann", Review: "why not", WallTimeMs: 7,
	}, &storagepb.RecordDecisionsResult{})
}

func (c cluster) get(id uint64) *metasrvpb.Decision {
	c.t.Helper()
	d, err := decision.Get(c.View(), id)
	if err != nil {
		c.t.Fatal(err)
	}
	return d
}

func (c cluster) want(err, want error) {
	c.t.Helper()
	if !errors.Is(err, want) {
		c.t.Errorf("got %v, want %v", err, want)
	}
}

func (c cluster) latest(f decision.Filter, before uint64) (ids []uint64) {
	c.t.Helper()
	for d, err := range decision.Latest(c.View(), f, before) {
		if err != nil {
			c.t.Fatal(err)
		}
		ids = append(ids, d.DecisionId)
	}
	return ids
}

func (c cluster) open() (ids []uint64) {
	c.t.Helper()
	for d, err := range decision.OpenDecisions(c.View()) {
		if err != nil {
			c.t.Fatal(err)
		}
		ids = append(ids, d.DecisionId)
	}
	return ids
}

func newDecision(s metasrvpb.DecisionState) *metasrvpb.Decision {
	return &metasrvpb.Decision{
		Policy: balance, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, State: s,
		RegionId: 5, FromNodeId: 1, ToNodeId: 2, Reason: "node 1 is fuller than node 2",
	}
}

// procedures executes what a procedure does to its decision.
type procedures struct{}

const (
	beginKind   = storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE
	endKind     = storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE
	restoreKind = storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE
)

func (procedures) Kinds() []storagepb.CommandKind {
	return []storagepb.CommandKind{beginKind, endKind, restoreKind}
}

func (procedures) Apply(tx state.Tx, kind storagepb.CommandKind, payload []byte) (proto.Message, error) {
	r := &storagepb.ProcedureRecord{}
	if err := state.Decode(payload, r); err != nil {
		return nil, err
	}
	change := map[storagepb.CommandKind]func(state.Tx, *storagepb.ProcedureRecord) error{
		beginKind: decision.MarkRunning, endKind: decision.RecordOutcome,
		restoreKind: func(tx state.Tx, _ *storagepb.ProcedureRecord) error { return decision.RestoreHook(tx) },
	}[kind]
	return r, change(tx, r)
}

func (c cluster) procedure(kind storagepb.CommandKind, r *storagepb.ProcedureRecord) error {
	return c.propose(kind, r, &storagepb.ProcedureRecord{})
}

// Only the holder of the latest version may change a decision, and outcomes never change.
func TestRecord(t *testing.T) {
	c := newCluster(t)
	got := c.record(newDecision(proposed), newDecision(admitted))
	if len(got) != 2 || got[0].DecisionId != 1 || got[0].Version != 1 || got[1].DecisionId != 2 {
		t.Fatalf("new decisions: %v", got)
	}
	stale, next := c.get(1), c.get(1)
	next.Note = "waits"
	if got := c.record(next); got[0].Version != 2 || c.get(1).Note != "waits" {
		t.Errorf("after a change: %v", got)
	}
	unknown := newDecision(done)
	unknown.DecisionId, unknown.Version = 99, 1
	if got := c.record(stale, unknown); got[0].DecisionId != 0 || got[1].DecisionId != 0 || c.get(1).Note != "waits" {
		t.Errorf("stale and unknown decisions were not ignored: %v", got)
	}
	ended := c.get(2)
	ended.State = done
	c.record(ended)
	measured, again := c.get(2), c.get(2)
	measured.Measured = &metasrvpb.LoadBalance{Spread: 0.5}
	again.State = admitted
	if got := c.record(again, measured); got[0].DecisionId != 0 || got[1].DecisionId != 2 || c.get(2).GetMeasured().GetSpread() != 0.5 {
		t.Errorf("after the outcome: %v", got)
	}
	if ids := c.open(); !slices.Equal(ids, []uint64{1}) {
		t.Errorf("open decisions are %v", ids)
	}
	for field, change := range map[string]func(*metasrvpb.Decision){
		"decisions[1].policy": func(d *metasrvpb.Decision) { d.Policy = 77 },
		"decisions[1].kind":   func(d *metasrvpb.Decision) { d.Kind = 0 },
		"decisions[1].state":  func(d *metasrvpb.Decision) { d.State = 77 },
		"decisions[1]":        func(d *metasrvpb.Decision) { d.Reason = strings.Repeat("x", decision.MaxBytes) },
	} {
		bad := newDecision(proposed)
		change(bad)
		err := c.propose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS,
			&storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{newDecision(proposed), bad}}, nil)
		if e, ok := errors.AsType[*metasrv.Error](err); !ok || e.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
}

// The oldest ended decisions are evicted. Open decisions are never forgotten.
func TestKeptDecisions(t *testing.T) {
	c := newCluster(t)
	first := c.record(newDecision(proposed))[0]
	batch := func(n int, reason string) {
		list := make([]*metasrvpb.Decision, n)
		for i := range list {
			list[i] = newDecision(done)
			list[i].Reason = reason
		}
		c.record(list...)
	}
	for range decision.MaxRetainedRecords/1000 + 1 {
		batch(1000, "")
	}
	all := c.latest(decision.Filter{}, 0)
	if len(all) != decision.MaxRetainedRecords+1 || all[len(all)-1] != first.DecisionId || all[len(all)-2] != 1002 {
		t.Errorf("%d decisions are known, the oldest are %v", len(all), all[len(all)-2:])
	}
	// The outcome of the oldest decision is read before it is forgotten.
	first.State = done
	c.record(first)
	c.get(first.DecisionId)
	for range 5 {
		batch(300, strings.Repeat("x", decision.MaxBytes-100))
	}
	size := 0
	for d, err := range decision.Latest(c.View(), decision.Filter{}, 0) {
		if err != nil {
			t.Fatal(err)
		}
		size += proto.Size(d)
	}
	if size > decision.MaxRetainedBytes || size < decision.MaxRetainedBytes*9/10 {
		t.Errorf("ended decisions have %d bytes, the limit is %d", size, decision.MaxRetainedBytes)
	}
}

// Open decisions above MaxOpen are ignored. Proposals leave capacity for decisions that nobody
// reviews.
func TestOpenDecisions(t *testing.T) {
	c := newCluster(t)
	add := func(state metasrvpb.DecisionState) (stored int) {
		list := make([]*metasrvpb.Decision, decision.MaxOpen)
		for i := range list {
			list[i] = newDecision(state)
		}
		for _, d := range c.record(list...) {
			if d.DecisionId != 0 {
				stored++
			}
		}
		return stored
	}
	if n := add(proposed); n != decision.MaxProposed {
		t.Errorf("%d proposals are open", n)
	}
	if n := add(admitted); n != decision.MaxOpen-decision.MaxProposed || len(c.open()) != decision.MaxOpen {
		t.Errorf("%d admitted decisions are open, and %d in all", n, len(c.open()))
	}
	if n := add(done); n != decision.MaxOpen {
		t.Errorf("%d ended decisions were recorded", n)
	}
}

// Latest must return each selected decision once, the latest first, also across the gap of ids that
// a restored state has.
func TestLatest(t *testing.T) {
	c := newCluster(t)
	for i := range uint64(700) {
		d := newDecision([]metasrvpb.DecisionState{proposed, done, failed}[i%3])
		d.RegionId, d.FromNodeId, d.ToNodeId = i%7+1, i%5+1, i%11+10
		if i%2 == 0 {
			d.Policy = relief
		}
		c.record(d)
	}
	if err := c.procedure(restoreKind, &storagepb.ProcedureRecord{}); err != nil {
		t.Fatal(err)
	}
	late := newDecision(proposed)
	late.RegionId = 3
	after := c.record(late)[0].DecisionId
	if after < 1<<40 {
		t.Errorf("the id %d may have been given before the state was restored", after)
	}
	all := c.latest(decision.Filter{}, 0)
	if len(all) != 701 || all[0] != after || !slices.IsSortedFunc(all, func(a, b uint64) int { return int(int64(b) - int64(a)) }) {
		t.Errorf("%d decisions from %v", len(all), all[:2])
	}
	for _, f := range []decision.Filter{
		{Region: 3}, {Policy: relief}, {State: failed}, {Node: 2}, {Node: 12}, {Policy: relief, State: expired, Region: 2, Node: 3}, {Region: 99},
	} {
		var want []uint64
		for _, id := range all {
			d := c.get(id)
			if (f.Region == 0 || uint64(f.Region) == d.RegionId) && (f.Policy == 0 || f.Policy == d.Policy) && (f.State == 0 || f.State == d.State) &&
				(f.Node == 0 || uint64(f.Node) == d.FromNodeId || uint64(f.Node) == d.ToNodeId) {
				want = append(want, id)
			}
		}
		if got := c.latest(f, 0); !slices.Equal(got, want) || len(got) == 0 != (f.Region == 99) {
			t.Errorf("%+v selects %v, want %v", f, got, want)
		}
	}
	if got := c.latest(decision.Filter{}, 3); !slices.Equal(got, []uint64{2, 1}) {
		t.Errorf("before 3: %v", got)
	}
	if n := decision.Count(c.View())[relief][failed]; int(n) != len(c.latest(decision.Filter{Policy: relief, State: failed}, 0)) {
		t.Errorf("%d decisions of policy relief have failed", n)
	}
}

// Operators can approve proposed decisions, and reject decisions that have not begun.
func TestReview(t *testing.T) {
	c := newCluster(t)
	c.record(newDecision(proposed), newDecision(proposed), newDecision(admitted), newDecision(running), newDecision(done))
	advice := newDecision(proposed)
	advice.Kind = metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION
	c.record(advice)
	for _, tt := range []struct {
		id      uint64
		approve bool
		err     error
		after   metasrvpb.DecisionState
	}{
		{1, true, nil, admitted},
		{1, true, nil, admitted}, // changes nothing
		{1, false, nil, rejected},
		{1, true, metasrv.ErrDecisionEnded, rejected},
		{2, false, nil, rejected},
		{3, true, metasrv.ErrDecisionEnded, admitted}, // needs no approval
		{3, false, nil, rejected},
		{4, false, metasrv.ErrDecisionEnded, running},
		{5, false, metasrv.ErrDecisionEnded, done},
		{6, true, nil, admitted},
		{6, false, nil, rejected},
	} {
		c.want(c.review(tt.id, tt.approve), tt.err)
		d := c.get(tt.id)
		if d.State != tt.after || tt.err == nil && (d.Reviewer != "ann" || d.Review != "why not") || (d.EndedAtMs == 7) != (d.State == rejected) {
			t.Errorf("review %+v: %v", tt, d)
		}
	}
	c.want(c.review(99, true), metasrv.ErrDecisionNotFound)
	c.want(c.propose(storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, &storagepb.ReviewDecision{DecisionId: 1}, nil), metasrv.ErrInvalidArgument)
}

// A decision is executed by one procedure at most, and never unless it was admitted.
func TestProcedure(t *testing.T) {
	c := newCluster(t)
	c.record(newDecision(admitted), newDecision(proposed), newDecision(admitted))
	of := func(procedure, id uint64) *storagepb.ProcedureRecord {
		return &storagepb.ProcedureRecord{Id: procedure, Spec: &storagepb.ProcedureSpec{DecisionId: id}, StartedWallMs: 5, EndedWallMs: 6}
	}
	c.want(c.procedure(beginKind, of(1, 1)), nil)
	if d := c.get(1); d.State != running || d.ProcedureId != 1 || d.StartedAtMs != 5 {
		t.Errorf("after the procedure began: %v", d)
	}
	c.want(c.procedure(beginKind, of(2, 1)), metasrv.ErrDecisionNotAdmitted)
	c.want(c.procedure(beginKind, of(2, 2)), metasrv.ErrDecisionNotAdmitted)
	c.want(c.procedure(beginKind, of(2, 9)), metasrv.ErrDecisionNotFound)
	end := of(1, 1)
	end.State = metasrvpb.ProcedureState_PROCEDURE_STATE_DONE
	c.want(c.procedure(endKind, end), nil)
	c.want(c.procedure(endKind, of(1, 9)), nil) // forgotten
	if d := c.get(1); d.State != done || d.EndedAtMs != 6 {
		t.Errorf("after the procedure ended: %v", d)
	}
	c.want(c.procedure(beginKind, of(3, 3)), nil)
	end = of(3, 3)
	end.State, end.Error = metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED, strings.Repeat("é", 5000)
	c.want(c.procedure(endKind, end), nil)
	if d := c.get(3); d.State != failed || !strings.HasPrefix(d.Note, "éé") || len(d.Note) > decision.MaxTextBytes+10 {
		t.Errorf("after the procedure failed: %v", d)
	}
	c.record(newDecision(admitted))
	c.want(c.procedure(beginKind, of(4, 4)), nil)
	end = of(4, 4)
	end.State, end.Cancelled, end.Error = metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED, true, "not now"
	c.want(c.procedure(endKind, end), nil)
	if d := c.get(4); d.State != rejected || d.Note != "not now" || d.EndedAtMs != 6 {
		t.Errorf("after a person cancelled the procedure: %v", d)
	}
}

// The load and the regions may have changed since a state was copied. So nothing in it is executed.
func TestRestoreHook(t *testing.T) {
	c := newCluster(t)
	c.record(newDecision(admitted), newDecision(proposed), newDecision(running), newDecision(done))
	c.want(c.procedure(restoreKind, &storagepb.ProcedureRecord{}), nil)
	if len(c.open()) > 0 {
		t.Errorf("open decisions: %v", c.open())
	}
	for id, want := range map[uint64]metasrvpb.DecisionState{1: expired, 2: expired, 3: expired, 4: done} {
		if d := c.get(id); d.State != want || (d.Note != "") != (want == expired) {
			t.Errorf("decision %d is %v", id, d)
		}
	}
	spec := &storagepb.ProcedureSpec{DecisionId: 1}
	c.want(c.procedure(beginKind, &storagepb.ProcedureRecord{Id: 1, Spec: spec}), metasrv.ErrDecisionNotAdmitted)
}

// Members with an older build would stop at the commands.
func TestCommandsNeedTheirVersion(t *testing.T) {
	old := memory.NewAt(2, decision.NewApplier())
	for kind, cmd := range map[storagepb.CommandKind]proto.Message{
		storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS:    &storagepb.RecordDecisions{},
		storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION:     &storagepb.ReviewDecision{},
		storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER: &storagepb.ConfigureScheduler{},
	} {
		if _, err := old.Propose(t.Context(), state.Proposal{Kind: kind, Payload: cmd}); !errors.Is(err, metasrv.ErrClusterVersion) {
			t.Errorf("%s in a cluster of version 2: %v", kind, err)
		}
	}
}
