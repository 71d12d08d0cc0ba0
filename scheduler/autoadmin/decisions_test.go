package autoadmin

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

func (w *world) review(id uint64, approve bool) {
	w.t.Helper()
	w.MustPropose(storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, &storagepb.ReviewDecision{
		DecisionId: id, Approve: approve, Reviewer: "a test", WallTimeMs: time.Now().UnixMilli(),
	})
}

// advised returns a world in which decisions to move regions wait for a review.
func advised(t *testing.T, regions int) *world {
	w := newWorld(t, regions)
	w.set(balancePolicy, metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
	w.pass(20 * time.Minute)
	if d := w.decisions(); len(d) == 0 || d[0].State != metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
		t.Fatalf("decisions: %v", d)
	}
	return w
}

// An approved decision waits while one of its datanodes is silent, also when the metasrv leader has
// just changed.
func TestApprovedDecisionOutlivesSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := advised(t, 4)
		defer func() { w.end() }()
		w.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{
			Change: &storagepb.ConfigureScheduler_Windows{Windows: &metasrvpb.TimeWindows{
				Windows: []*metasrvpb.TimeWindow{{BeginMinute: 40, EndMinute: 120}},
			}},
		})
		id := w.decisions()[0].DecisionId
		w.review(id, true)
		waits := func(when string) {
			t.Helper()
			if d := w.decisions()[0]; d.DecisionId != id || d.State != metasrvpb.DecisionState_DECISION_STATE_ADMITTED {
				t.Errorf("%s: %v", when, d)
			}
		}
		all := w.nodes
		w.nodes = all[:1]
		w.pass(20 * time.Second)
		waits("a datanode is silent before the time window")
		w.nodes = all
		w.pass(19 * time.Minute)
		waits("before the time window")
		w.nodes = all[:1]
		w.pass(2 * time.Minute)
		waits("a datanode is silent in the time window")
		w.nodes = all
		w.lead()
		w.pass(50 * time.Second)
		waits("the metasrv leader is new")
		w.pass(5 * time.Minute)
		if d := w.decisions()[0]; d.State != metasrvpb.DecisionState_DECISION_STATE_DONE {
			t.Errorf("after all datanodes are back: %v", d)
		}
	})
}

// Advice to split a region isn't repeated at once after an operator has rejected it.
func TestRejectedAdviceToSplit(t *testing.T) {
	termtest.SkipUnderRace(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		defer func() { w.end() }()
		for _, n := range w.nodes {
			n.OnReport = func(req *metasrvpb.HeartbeatRequest) {
				w.report(req)
				req.NodeStat.Wcus *= 9
				for _, s := range req.RegionStats {
					s.Wcus *= 9
				}
			}
		}
		advice := func() (all []*metasrvpb.Decision) {
			for _, d := range w.decisions() {
				if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION {
					all = append(all, d)
				}
			}
			return all
		}
		w.pass(30 * time.Minute)
		if len(advice()) != 1 {
			t.Fatalf("advice to split a region: %v", advice())
		}
		w.review(advice()[0].DecisionId, false)
		w.pass(time.Hour)
		if n := len(advice()); n != 1 {
			t.Errorf("the advice was given %d times", n)
		}
	})
}

// A plan counts the copies that the same round has started.
func TestPlanAfterAnApproval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := advised(t, 8)
		defer func() { w.end() }()
		w.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{
			Change: &storagepb.ConfigureScheduler_Limits{Limits: &metasrvpb.SchedulerLimits{Copies: proto.Uint32(1), CopiesPerNode: proto.Uint32(10)}},
		})
		w.review(w.decisions()[0].DecisionId, true)
		w.set(balancePolicy, metasrvpb.PolicyMode_POLICY_MODE_AUTO)
		w.loop.planner = balance.Planner{} // a plan is due
		limit := 0
		for range 20 {
			w.pass(time.Second)
			copies := 0
			for r, err := range procedure.Running(w.View()) {
				if err != nil {
					t.Fatal(err)
				}
				if procedure.IsCopyingReplica(r) {
					copies++
				}
			}
			limit = max(limit, copies)
		}
		if limit != 1 {
			t.Errorf("%d copies were under way at once, the limit is 1", limit)
		}
	})
}

// The status of a policy says that its decisions can't be recorded.
func TestTooManyOpenDecisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 4)
		defer func() { w.end() }()
		w.set(balancePolicy, metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
		open := make([]*metasrvpb.Decision, decision.MaxOpen)
		for i := range open {
			open[i] = &metasrvpb.Decision{
				Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE,
				State: metasrvpb.DecisionState_DECISION_STATE_PROPOSED,
			}
		}
		w.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: open})
		w.pass(20 * time.Minute)
		p := w.loop.Policies()[0]
		if p.Wanted == 0 || len(p.HeldBack) != 1 || !strings.Contains(p.HeldBack[0], "500 decisions") {
			t.Errorf("status: %v", p)
		}
	})
}

// The reason why a region stays after a failure is known, although no plan wants to move the
// region.
func TestStaysAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 4)
		defer func() { w.end() }()
		w.set(balancePolicy, metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
		w.pass(15 * time.Minute)
		region, now := clustertest.RegionID(metasrv.FirstTableID, 3), time.Now().UnixMilli()
		w.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{{
			Policy: balancePolicy, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, RegionId: uint64(region),
			State: metasrvpb.DecisionState_DECISION_STATE_FAILED, FromNodeId: 1, ToNodeId: 2, DecidedAtMs: now, EndedAtMs: now,
		}}})
		w.pass(15 * time.Minute)
		if why := w.loop.WhyNotMoved(region); len(why) != 1 || !strings.Contains(why[0], "failed") {
			t.Errorf("the region stays because of %q", why)
		}
	})
}

// The copy of an approved decision uses up bandwidth by the size of the replica.
func TestApprovedCopyUsesBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := advised(t, 4)
		defer func() { w.end() }()
		w.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{
			Change: &storagepb.ConfigureScheduler_Limits{Limits: &metasrvpb.SchedulerLimits{CopyBytesPerSecond: proto.Uint64(1)}},
		})
		w.review(w.decisions()[0].DecisionId, true)
		w.pass(10 * time.Second)
		m, err := w.loop.readState(time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if lim, err := w.loop.currentLimits(m); err != nil || !strings.Contains(lim.budget.WaitReason(), "used that up") {
			t.Errorf("bandwidth is left after a copy of 1 MiB: %v", err)
		}
	})
}
