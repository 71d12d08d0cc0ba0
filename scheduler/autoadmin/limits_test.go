package autoadmin

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// stopped returns a loop that only does what a test asks for.
func stopped(t *testing.T) (*clustertest.Cluster, *Loop) {
	c := clustertest.New(t)
	term := termtest.Begin(t, c, 1)
	return c, New(term, moves.New(term), history.New(term, history.NewStore()), NewMetrics())
}

// waits returns why a region can't move in a round, or "".
func (l *Loop) waits(t *testing.T, region uint64, now time.Time) string {
	t.Helper()
	m, err := l.collectRoundState(now)
	if err != nil {
		t.Fatal(err)
	}
	lim, err := l.currentLimits(m)
	if err != nil {
		t.Fatal(err)
	}
	return lim.waitReason(&metasrvpb.Decision{
		Policy: balancePolicy, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, RegionId: region, FromNodeId: 1, ToNodeId: 2,
	}, false)
}

func TestRestAfterOutcomes(t *testing.T) {
	const (
		done     = metasrvpb.DecisionState_DECISION_STATE_DONE
		failed   = metasrvpb.DecisionState_DECISION_STATE_FAILED
		rejected = metasrvpb.DecisionState_DECISION_STATE_REJECTED
		expired  = metasrvpb.DecisionState_DECISION_STATE_EXPIRED
	)
	now := time.Date(2026, 1, 5, 12, 0, 0, 0, time.UTC)
	type outcome struct {
		state metasrvpb.DecisionState
		ago   time.Duration
	}
	for _, test := range []struct {
		name     string
		outcomes []outcome
		why      string
	}{
		{"moved", []outcome{{done, 3 * time.Hour}}, "has moved"},
		{"expired", []outcome{{expired, time.Minute}}, ""},
		{"failed", []outcome{{failed, 59 * time.Minute}}, "failed"},
		{"failed long ago", []outcome{{failed, 61 * time.Minute}}, ""},
		{"failed twice", []outcome{{failed, 9 * time.Hour}, {failed, 119 * time.Minute}}, "failed"},
		{"failed twice long ago", []outcome{{failed, 9 * time.Hour}, {failed, 121 * time.Minute}}, ""},
		{"failed before and after a move", []outcome{{failed, 9 * time.Hour}, {done, 8 * time.Hour}, {failed, 61 * time.Minute}}, ""},
		{"always failed", slices.Repeat([]outcome{{failed, 6 * 24 * time.Hour}}, 100), "failed"},
		{"rejected", []outcome{{rejected, 23 * time.Hour}}, "a person"},
		{"rejected long ago", []outcome{{rejected, 25 * time.Hour}}, ""},
		{"rejected, then failed", []outcome{{rejected, 5 * time.Hour}, {failed, time.Minute}}, "a person"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c, loop := stopped(t)
			for _, o := range test.outcomes {
				at := now.Add(-o.ago).UnixMilli()
				c.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{{
					Policy: balancePolicy, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, State: o.state,
					RegionId: 7, FromNodeId: 1, ToNodeId: 2, DecidedAtMs: at, EndedAtMs: at,
				}}})
			}
			if why := loop.waits(t, 7, now); (why == "") != (test.why == "") || !strings.Contains(why, test.why) {
				t.Errorf("the region waits because %q, want %q", why, test.why)
			}
			if why := loop.waits(t, 8, now); why != "" {
				t.Errorf("another region waits because %q", why)
			}
		})
	}
}

// A region rests after an operator has moved it, even if the state has forgotten the procedure.
func TestRestAfterForgottenMove(t *testing.T) {
	c, loop := stopped(t)
	now := time.Date(2026, 1, 5, 12, 0, 0, 0, time.UTC)
	moves := func(region uint64) {
		t.Helper()
		var created storagepb.ProcedureResult
		if err := c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, &storagepb.CreateProcedure{Spec: &storagepb.ProcedureSpec{
			Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA, RegionId: region, TargetNodeId: 2,
		}}).Decode(&created); err != nil {
			t.Fatal(err)
		}
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE, &storagepb.StepProcedure{
			Id: created.Procedure.Id, Version: created.Procedure.Version, State: metasrvpb.ProcedureState_PROCEDURE_STATE_DONE,
			WallTimeMs: now.UnixMilli(),
		})
	}
	moves(7)
	if why := loop.waits(t, 7, now.Add(time.Minute)); !strings.Contains(why, "has moved") {
		t.Fatalf("after a move the region waits because %q", why)
	}
	for region := range uint64(procedure.MaxRetainedRecords) {
		moves(100 + region)
	}
	if why := loop.waits(t, 7, now.Add(2*time.Minute)); !strings.Contains(why, "has moved") {
		t.Errorf("after many repairs the region waits because %q", why)
	}
}

// Package balance takes 0 as its default, so short rests must not become 0.
func TestShortRests(t *testing.T) {
	for ms, want := range map[uint64]int64{1: 1, 1000: 1, 1001: 2, 4 * 3600 * 1000: 4 * 3600} {
		s := decision.Settings{SchedulerSettings: &metasrvpb.SchedulerSettings{MoveRestMs: ms, LeaderRestMs: ms}}
		if l := balanceLimits(s); l.MoveRest != want || l.LeadRest != want {
			t.Errorf("rests of %d ms are %d and %d s, want %d s", ms, l.MoveRest, l.LeadRest, want)
		}
	}
}
