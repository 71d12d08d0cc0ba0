package capacity

import (
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/load"
)

// warmUp is how long a new metasrv leader gives no advice.
const warmUp = load.Window * time.Second

// fake is a cluster of three datanodes with a platform. Their processors are used to 60 %, by 100
// writes a second.
type fake struct {
	*clustertest.Cluster
	t *testing.T
	// rise is the load that is expected, relative to the current one.
	rise float32
	// status is the HTTP status of the platform's responses. got has the ids of the received
	// events, and at has their times.
	status int
	got    []string
	at     []time.Time
	// broken is the error of each request, or nil.
	broken error
	term   uint64
	loop   *Loop
	end    func()
	nodes  []*clustertest.Datanode
}

// RoundTrip passes a request directly to the platform, because real sockets don't run in simulated
// time.
func (f *fake) RoundTrip(r *http.Request) (*http.Response, error) {
	var e struct{ ID string }
	if err := json.NewDecoder(r.Body).Decode(&e); err != nil {
		f.t.Error(err)
	}
	f.got, f.at = append(f.got, e.ID), append(f.at, time.Now())
	if f.broken != nil {
		return nil, f.broken
	}
	w := httptest.NewRecorder()
	w.WriteHeader(f.status)
	return w.Result(), nil
}

func (f *fake) report(metasrv.NodeID, time.Time) history.Report {
	r := history.Report{Known: true, Present: load.Load{Write: 100}}
	for range 24 {
		r.Forecasts = append(r.Forecasts, history.Forecast{Load: load.Load{Write: 100 * f.rise}})
	}
	return r
}

func newFake(t *testing.T, mode metasrvpb.PolicyMode) *fake {
	t.Helper()
	f := &fake{Cluster: clustertest.New(t), t: t, rise: 1.5, status: http.StatusNoContent}
	f.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{
		Change: &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{Policy: capacityPolicy, Mode: mode}},
	})
	return f
}

// lead begins the next term.
func (f *fake) lead(withPlatform bool) {
	f.t.Helper()
	f.term++
	f.SetTerm(f.term)
	term := termtest.Begin(f.t, f, f.term)
	var p *Platform
	if withPlatform {
		p = NewPlatform("http://platform.test", testSecret(f.t))
		p.client.Transport = f
	}
	for _, n := range f.nodes {
		if err := n.ConnectTo(term.Tracker, term.Dispatcher); err != nil {
			f.t.Fatal(err)
		}
	}
	for id := metasrv.NodeID(1); id <= 3 && f.term == 1; id++ {
		n := f.Connect(id, term.Tracker, term.Dispatcher)
		n.OnReport = func(r *metasrvpb.HeartbeatRequest) { r.NodeStat = &metasrvpb.NodeStat{CpuUsage: 0.6, Wcus: 100} }
		f.nodes = append(f.nodes, n)
	}
	f.loop = New(term, f.report, p)
	f.end = termtest.Run(term, f.loop.Run)
}

// advanceTime lets time pass, with heartbeats.
func (f *fake) advanceTime(d time.Duration) {
	f.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		for _, n := range f.nodes {
			n.SendHeartbeat()
		}
	}
	synctest.Wait()
}

// decisions returns all decisions, the latest first.
func (f *fake) decisions() (all []*metasrvpb.Decision) {
	f.t.Helper()
	for d, err := range decision.Latest(f.View(), decision.Filter{}, 0) {
		if err != nil {
			f.t.Fatal(err)
		}
		all = append(all, d)
	}
	return all
}

// onlyDecision returns the only decision.
func (f *fake) onlyDecision(want metasrvpb.DecisionState) *metasrvpb.Decision {
	f.t.Helper()
	all := f.decisions()
	if len(all) != 1 || all[0].State != want || all[0].Kind != kindAdd {
		f.t.Fatalf("the decisions are %v, want one in state %s", all, want)
	}
	return all[0]
}

func (f *fake) reported(d *metasrvpb.Decision, outcome metasrvpb.DecisionOutcome) {
	f.t.Helper()
	if _, err := ApplyProgressReport(d, &metasrvpb.ReportDecisionRequest{Outcome: outcome, Reporter: "test"}, time.Now()); err != nil {
		f.t.Fatal(err)
	}
	f.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{d}})
}

// An event is sent with backoff until the platform acknowledges it, also by the next metasrv
// leader, and always with the same id. Further advice waits for the cooldown.
func TestDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, metasrvpb.PolicyMode_POLICY_MODE_AUTO)
		f.status = http.StatusServiceUnavailable
		f.lead(true)
		f.advanceTime(warmUp + 2*time.Minute)
		d := f.onlyDecision(stateAdmitted)
		if d.Note == "" || d.NeededAtMs == 0 || len(d.Forecast) != 25 {
			t.Errorf("the decision is %v", d)
		}
		if n := len(f.at); n < 4 || n > 6 || f.at[n-1].Sub(f.at[n-2]) < 4*f.at[1].Sub(f.at[0]) {
			t.Errorf("events were sent at %v, want growing pauses", f.at)
		}
		f.end()
		f.lead(true)
		f.status = http.StatusNoContent
		f.advanceTime(time.Minute)
		d = f.onlyDecision(stateRunning)
		sent := len(f.got)
		if ids := slices.Compact(slices.Clone(f.got)); len(ids) != 1 {
			t.Errorf("the ids of the events are %v, want one", ids)
		}
		f.advanceTime(20 * time.Minute)
		if len(f.got) != sent {
			t.Errorf("%d events were sent after the acknowledgement", len(f.got)-sent)
		}
		f.reported(d, metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE)
		f.advanceTime(decision.DefaultAddNodeCooldown - time.Minute)
		f.onlyDecision(stateDone)
		f.advanceTime(warmUp + 2*time.Minute)
		if all := f.decisions(); len(all) != 2 {
			t.Errorf("after the rest, the decisions are %v, want another one", all)
		}
		f.end()
	})
}

// A decision says why it waits, whatever bytes the network or the platform has sent.
func TestNoteOfAFailedDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, metasrvpb.PolicyMode_POLICY_MODE_AUTO)
		f.broken = errors.New("ferm\xe9 " + strings.Repeat("é", decision.MaxBytes))
		f.lead(true)
		f.advanceTime(warmUp + 2*time.Minute)
		if d := f.onlyDecision(stateAdmitted); !strings.Contains(d.Note, "ferm? éé") || len(d.Note) > decision.MaxTextBytes || !utf8.ValidString(d.Note) {
			t.Errorf("the note is %q", d.Note)
		}
		f.end()
	})
}

// Nothing is sent before a person has approved it, or without a platform.
func TestAdviceWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, metasrvpb.PolicyMode_POLICY_MODE_UNSPECIFIED)
		f.lead(true)
		f.advanceTime(warmUp + 2*time.Minute)
		d := f.onlyDecision(stateProposed)
		if len(f.got) != 0 {
			t.Fatalf("events %v were sent without a review", f.got)
		}
		f.MustPropose(storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, &storagepb.ReviewDecision{DecisionId: d.DecisionId, Approve: true, Reviewer: "ann"})
		f.advanceTime(time.Minute)
		f.onlyDecision(stateRunning)
		f.end()
	})
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, metasrvpb.PolicyMode_POLICY_MODE_AUTO)
		f.lead(false)
		f.advanceTime(warmUp + 2*time.Minute)
		f.onlyDecision(stateProposed)
		f.rise = 1 // the load isn't expected to rise any more
		f.advanceTime(2 * time.Minute)
		f.onlyDecision(stateExpired)
		if s := f.loop.Status(); s.PlannedAtMs == 0 || s.Wanted != 1 || len(s.HeldBack) != 1 {
			t.Errorf("the status is %v, want a plan, and that there is no platform", s)
		}
		f.end()
	})
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, metasrvpb.PolicyMode_POLICY_MODE_OFF)
		f.lead(true)
		f.advanceTime(warmUp + 2*time.Minute)
		if all := f.decisions(); len(all) != 0 {
			t.Errorf("the policy is off, and has decided %v", all)
		}
		f.end()
	})
}

// propose records advice of an earlier metasrv leader.
func (f *fake) propose(kind metasrvpb.DecisionKind, node uint64) {
	f.t.Helper()
	f.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{{
		Policy: capacityPolicy, Kind: kind, State: stateProposed, FromNodeId: node, DecidedAtMs: time.Now().UnixMilli(),
	}}})
}

// A new metasrv leader knows little about the datanodes. So it looks at them first, and only then
// withdraws advice or gives some.
func TestNewLeaderWatchesFirst(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	for _, test := range []struct {
		kind metasrvpb.DecisionKind
		node uint64
		kept time.Duration
	}{{kindAdd, 0, warmUp}, {kindReplace, 2, replaceSlowAfter}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t, metasrvpb.PolicyMode_POLICY_MODE_UNSPECIFIED)
			f.rise = 1
			f.propose(test.kind, test.node)
			f.lead(true)
			f.advanceTime(test.kept - time.Minute)
			if all := f.decisions(); len(all) != 1 || all[0].State != stateProposed {
				t.Errorf("after %s, the decisions are %v", test.kept-time.Minute, all)
			}
			f.advanceTime(3 * time.Minute)
			if all := f.decisions(); len(all) != 1 || all[0].State != stateExpired {
				t.Errorf("after %s, the decisions are %v, want an expired one", test.kept+2*time.Minute, all)
			}
			f.end()
		})
	}
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, metasrvpb.PolicyMode_POLICY_MODE_UNSPECIFIED)
		f.lead(true)
		f.advanceTime(warmUp - time.Minute)
		if all := f.decisions(); len(all) != 0 || len(f.loop.Status().HeldBack) != 1 {
			t.Errorf("the decisions are %v, the status is %v", all, f.loop.Status())
		}
		f.end()
	})
}

// The cluster needs advice most when a datanode has died, also if the metasrv leader died with it.
func TestAdviceWithADeadDatanode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, metasrvpb.PolicyMode_POLICY_MODE_UNSPECIFIED)
		f.rise = 1
		f.lead(true)
		f.advanceTime(time.Minute)
		f.end()
		f.nodes[2].Disconnect()
		f.nodes, f.rise = f.nodes[:2], 1.5
		f.lead(true)
		f.advanceTime(warmUp + 2*time.Minute)
		f.onlyDecision(stateProposed)
		f.end()
	})
}

// Pending advice keeps a current forecast, for the reviewer and for the platform.
func TestAdviceIsKeptUpToDate(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, metasrvpb.PolicyMode_POLICY_MODE_UNSPECIFIED)
		f.lead(true)
		f.advanceTime(warmUp + 2*time.Minute)
		old := f.onlyDecision(stateProposed)
		f.rise = 1.6
		f.advanceTime(time.Hour)
		d := f.onlyDecision(stateProposed)
		if len(d.Forecast) != 25 || math.Abs(d.Forecast[1]-0.96) > 0.001 || math.Abs(d.Before.MeanUtilisation-0.96) > 0.001 ||
			d.Expected.MeanUtilisation <= old.Expected.MeanUtilisation || !strings.Contains(d.Reason, "96 %") {
			t.Errorf("the decision is %v, want a forecast of 96 %%", d)
		}
		if late := time.Since(time.UnixMilli(d.NeededAtMs)); late > 0 {
			t.Errorf("the datanode was needed %s ago, but will be within an hour", late)
		}
		if age := time.Since(time.UnixMilli(d.DecidedAtMs)); age > warmUp+time.Minute {
			t.Errorf("the forecast begins %s ago", age)
		}
		f.end()
	})
}

func TestReport(t *testing.T) {
	const (
		accept = metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED
		finish = metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE
		refuse = metasrvpb.DecisionOutcome_DECISION_OUTCOME_REFUSED
	)
	for _, test := range []struct {
		before  metasrvpb.DecisionState
		outcome metasrvpb.DecisionOutcome
		after   metasrvpb.DecisionState
		reason  string
	}{
		{stateAdmitted, accept, stateRunning, ""}, {stateAdmitted, finish, stateDone, ""}, {stateAdmitted, refuse, stateRejected, ""},
		{stateRunning, accept, stateRunning, ""}, {stateRunning, finish, stateDone, ""}, {stateRunning, refuse, stateRejected, ""},
		{stateDone, finish, stateDone, ""}, {stateRejected, refuse, stateRejected, ""},
		{stateDone, accept, stateDone, "DECISION_ENDED"}, {stateExpired, accept, stateExpired, "DECISION_ENDED"}, {stateRejected, finish, stateRejected, "DECISION_ENDED"},
		{stateProposed, accept, stateProposed, "DECISION_NOT_ADMITTED"}, {stateRunning, 0, stateRunning, "INVALID_ARGUMENT"},
	} {
		d := removal()
		d.State = test.before
		changed, err := ApplyProgressReport(d, &metasrvpb.ReportDecisionRequest{Outcome: test.outcome, Reporter: "platform"}, noon)
		reason := ""
		if e, ok := err.(*metasrv.Error); ok { //nolint:errorlint // ApplyProgressReport returns it directly
			reason = e.Reason
		}
		if d.State != test.after || reason != test.reason || changed != (test.before != test.after) {
			t.Errorf("%s, reported %s: %s, news %v, %v; want %s, %q", test.before, test.outcome, d.State, changed, err, test.after, test.reason)
		}
		if decision.HasEnded(test.after) && test.before != test.after && d.EndedAtMs != noon.UnixMilli() {
			t.Errorf("%s, reported %s: ended at %d", test.before, test.outcome, d.EndedAtMs)
		}
	}
	move := &metasrvpb.Decision{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, State: stateAdmitted}
	if _, err := ApplyProgressReport(move, &metasrvpb.ReportDecisionRequest{Outcome: finish, Reporter: "platform"}, noon); err == nil || !strings.Contains(err.Error(), "metasrv executes that decision itself") {
		t.Errorf("the platform has executed the move of a region (error: %v)", err)
	}
}
