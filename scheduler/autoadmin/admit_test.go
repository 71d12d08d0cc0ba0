package autoadmin

import (
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/copies"
	"github.com/metasrv/metasrv/scheduler/decision"
)

func TestAdmission(t *testing.T) {
	const (
		proposed = metasrvpb.DecisionState_DECISION_STATE_PROPOSED
		admitted = metasrvpb.DecisionState_DECISION_STATE_ADMITTED
		none     = metasrvpb.DecisionState_DECISION_STATE_UNSPECIFIED
	)
	now := time.Date(2026, 1, 5, 12, 0, 0, 0, time.UTC)
	for _, test := range []struct {
		name   string
		lead   bool // the decision changes a leader and moves nothing
		change func(l *admissionLimits, open map[metasrv.RegionID]*metasrvpb.Decision)
		want   metasrvpb.DecisionState
		why    string
	}{
		{"auto", false, func(*admissionLimits, map[metasrv.RegionID]*metasrvpb.Decision) {}, admitted, ""},
		{"advise", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.Policies[0].Mode = metasrvpb.PolicyMode_POLICY_MODE_ADVISE
		}, proposed, ""},
		{"off", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.Policies[0].Mode = metasrvpb.PolicyMode_POLICY_MODE_OFF
		}, none, "off"},
		{"halted", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) { l.haltReason = "a storm" }, none, "a storm"},
		{"outside the window", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.Windows = []*metasrvpb.TimeWindow{{BeginMinute: 60, EndMinute: 120}}
		}, none, "01:00 UTC on 2026-01-06"},
		{"in the window", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.Windows = []*metasrvpb.TimeWindow{{BeginMinute: 11 * 60, EndMinute: 13 * 60}}
		}, admitted, ""},
		{"one copy on a node", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) { l.budget.AddCopy(1, 3, 0) }, admitted, ""},
		{"two copies on a node", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.budget.AddCopy(1, 3, 0)
			l.budget.AddCopy(4, 1, 0)
		}, none, "node 1"},
		{"a leader among copies", true, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.budget.AddCopy(1, 3, 0)
			l.budget.AddCopy(4, 1, 0)
		}, admitted, ""},
		{"copies in the cluster", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.Copies = 1
			l.budget.AddCopy(3, 4, 0)
		}, none, "in the cluster"},
		{"the region is changing", true, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) { l.procedureByRegion[7] = 9 }, none, "procedure 9"},
		{"it moved lately", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.lastChanges.add(now, 7, replicaMove, now.Add(-4*time.Hour+time.Minute).UnixMilli())
		}, none, "12:01 UTC"},
		{"it moved long ago", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.lastChanges.add(now, 7, replicaMove, now.Add(-4*time.Hour).UnixMilli())
		}, admitted, ""},
		{"it moved by a clock that was ahead", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.lastChanges.add(now, 7, replicaMove, now.Add(24*time.Hour).UnixMilli())
		}, admitted, ""},
		{"the new leader has restarted since", true, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.lastChanges.add(now, 7, leaderTransfer, now.Add(-2*time.Minute).UnixMilli())
			l.rejoinedAt = map[metasrv.NodeID]time.Time{2: now.Add(-time.Minute)}
		}, admitted, ""},
		{"its leader changed lately", true, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.lastChanges.add(now, 7, leaderTransfer, now.Add(-59*time.Minute).UnixMilli())
		}, none, "leader"},
		{"bandwidth is used up", false, func(l *admissionLimits, _ map[metasrv.RegionID]*metasrvpb.Decision) {
			l.CopyBytesPerSecond = 1000
			l.budget.AddCopy(3, 4, 1)
		}, none, "1000 bytes"},
		{"it waits for a review", false, func(l *admissionLimits, open map[metasrv.RegionID]*metasrvpb.Decision) {
			l.Policies[0].Mode = metasrvpb.PolicyMode_POLICY_MODE_ADVISE
			open[7] = &metasrvpb.Decision{DecisionId: 3, State: proposed}
		}, none, "decision 3"},
		{"auto replaces a proposal", false, func(_ *admissionLimits, open map[metasrv.RegionID]*metasrvpb.Decision) {
			open[7] = &metasrvpb.Decision{DecisionId: 3, State: proposed}
		}, admitted, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := &admissionLimits{
				Settings: decision.Settings{SchedulerSettings: &metasrvpb.SchedulerSettings{
					Policies:      []*metasrvpb.PolicySetting{{Policy: balancePolicy, Mode: metasrvpb.PolicyMode_POLICY_MODE_AUTO}},
					CopiesPerNode: 2, MoveRestMs: 4 * 3600 * 1000, LeaderRestMs: 3600 * 1000,
				}},
				now: now, procedureByRegion: map[metasrv.RegionID]uint64{}, lastChanges: changeTimesByRegion{},
			}
			l.budget = copies.New(l.SchedulerSettings, &copies.BandwidthLimiter{}, now)
			open := map[metasrv.RegionID]*metasrvpb.Decision{}
			test.change(l, open)
			d := &metasrvpb.Decision{
				Policy: balancePolicy, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, RegionId: 7, FromNodeId: 1, ToNodeId: 2,
			}
			if test.lead {
				d.Kind = metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER
			}
			a := admitProposals([]proposal{{decision: d, size: 100, source: 1}}, l, open)
			if d.State != test.want || (len(a.accepted) == 1) != (test.want != none) {
				t.Errorf("the decision is %s, want %s; %+v", d.State, test.want, a)
			}
			if why := a.heldReasons[7]; (why == "") != (test.why == "") || !strings.Contains(why, test.why) {
				t.Errorf("it is held back because %q, want %q", why, test.why)
			}
		})
	}
}
