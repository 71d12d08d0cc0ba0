package capacity

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/load"
)

const (
	advising = metasrvpb.PolicyMode_POLICY_MODE_ADVISE
	// firstPlan is a time within which a new metasrv leader plans once.
	firstPlan = warmUp + 5*time.Minute
)

// evenCluster is a cluster whose datanodes share a load evenly, and have done so for a week.
type evenCluster struct {
	*fake
	term *control.Term
	// stop ends the loop.
	stop func()
	// writes is the load of all datanodes together, in WCU/s. Each can serve 1000.
	writes float32
	// peak is the highest load of each hour, relative to the mean.
	peak float32
	// old is the number of datanodes that have a load history. 0: all.
	old metasrv.NodeID
	// joined is the id of the latest datanode.
	joined metasrv.NodeID
	// change edits each heartbeat, and edit each history.
	change func(metasrv.NodeID, *metasrvpb.HeartbeatRequest)
	edit   func(*history.Report, time.Time)
	// sent has the types of the events. retryAfter is a header of the responses.
	sent       []string
	retryAfter string
}

// withEvenCluster runs a test in simulated time, with a loop that has a platform.
func withEvenCluster(t *testing.T, mode metasrvpb.PolicyMode, nodes int, writes float32, test func(*testing.T, *evenCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := &evenCluster{
			fake: newFake(t, mode), writes: writes, peak: 1, stop: func() {},
			change: func(metasrv.NodeID, *metasrvpb.HeartbeatRequest) {}, edit: func(*history.Report, time.Time) {},
		}
		p.takeOver(true)
		defer func() { p.stop() }()
		for range nodes {
			p.join()
		}
		test(t, p)
	})
}

// takeOver begins the term of the next metasrv leader.
func (p *evenCluster) takeOver(withPlatform bool) {
	p.t.Helper()
	p.stop()
	p.fake.term++
	p.SetTerm(p.fake.term)
	p.term = termtest.Begin(p.t, p, p.fake.term)
	for _, n := range p.nodes {
		if err := n.ConnectTo(p.term.Tracker, p.term.Dispatcher); err != nil {
			p.t.Fatal(err)
		}
	}
	var platform *Platform
	if withPlatform {
		platform = NewPlatform("http://platform.test", testSecret(p.t))
		platform.client.Transport = p
	}
	p.loop = New(p.term, p.intervals, platform)
	p.stop = termtest.Run(p.term, p.loop.Run)
}

// RoundTrip gives a request to the platform.
func (p *evenCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	var e struct{ Type string }
	if err := json.NewDecoder(r.Body).Decode(&e); err != nil {
		p.t.Error(err)
	}
	p.sent = append(p.sent, e.Type)
	w := httptest.NewRecorder()
	w.Header().Set("Retry-After", p.retryAfter)
	w.WriteHeader(p.status)
	return w.Result(), nil
}

func (p *evenCluster) share(id metasrv.NodeID) float32 {
	switch {
	case p.old == 0:
		return p.writes / float32(len(p.nodes))
	case id > p.old:
		return 0
	}
	return p.writes / float32(p.old)
}

func (p *evenCluster) intervals(id metasrv.NodeID, now time.Time) history.Report {
	if p.old != 0 && id > p.old {
		return history.Report{}
	}
	l := load.Load{Write: p.share(id)}
	r := history.Report{Known: true, Present: l, Forecasts: slices.Repeat([]history.Forecast{{Load: l}}, 24)}
	for h := range int64(7 * 24) {
		r.Hours = append(r.Hours, history.Interval{Start: (now.Unix()/3600 - 167 + h) * 3600, Mean: l, Peak: load.Load{Write: l.Write * p.peak}})
	}
	p.edit(&r, now)
	return r
}

// join starts another datanode.
func (p *evenCluster) join() {
	p.joined++
	id := p.joined
	n := p.Connect(id, p.term.Tracker, p.term.Dispatcher)
	n.OnReport = func(r *metasrvpb.HeartbeatRequest) {
		r.NodeStat = &metasrvpb.NodeStat{CpuUsage: float64(p.share(id)) / 1000, Wcus: uint64(p.share(id))}
		p.change(id, r)
	}
	p.nodes = append(p.nodes, n)
}

// killLast ends the datanode with the highest id.
func (p *evenCluster) killLast() {
	last := len(p.nodes) - 1
	p.nodes[last].Disconnect()
	p.nodes = p.nodes[:last]
}

// followAdvice lets time pass, and adds each datanode that the platform is asked for.
func (p *evenCluster) followAdvice(d time.Duration) {
	for range d / (5 * time.Minute) {
		p.advanceTime(5 * time.Minute)
		if all := p.decisions(); len(all) > 0 && all[0].State == stateRunning && all[0].Kind == kindAdd {
			p.join()
			p.reported(all[0], metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE)
		}
	}
}

func (p *evenCluster) configure(c *storagepb.ConfigureScheduler) {
	p.t.Helper()
	p.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, c)
}

func (p *evenCluster) limit(l *metasrvpb.SchedulerLimits) {
	p.t.Helper()
	p.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Limits{Limits: l}})
}

func (p *evenCluster) setMode(mode metasrvpb.PolicyMode) {
	p.t.Helper()
	p.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{Policy: capacityPolicy, Mode: mode}}})
}

// pause pauses the scheduler. 0 means without an end.
func (p *evenCluster) pause(ms uint64) {
	p.t.Helper()
	p.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Pause{
		Pause: &metasrvpb.SchedulerPause{SinceMs: time.Now().UnixMilli(), DurationMs: ms},
	}})
}

// wantSent checks the kinds of all events so far.
func (p *evenCluster) wantSent(kinds ...metasrvpb.DecisionKind) {
	p.t.Helper()
	var want []string
	for _, kind := range kinds {
		want = append(want, eventTypes[kind])
	}
	if !slices.Equal(p.sent, want) {
		p.t.Fatalf("the platform has got %v, want %v\ndecisions: %v\nstatus: %v", p.sent, want, p.decisions(), p.loop.Status())
	}
}

// wantLatest checks the state of the latest decision, and a part of its reason or note.
func (p *evenCluster) wantLatest(state metasrvpb.DecisionState, says string) *metasrvpb.Decision {
	p.t.Helper()
	all := p.decisions()
	if len(all) == 0 || all[0].State != state || !strings.Contains(all[0].Reason+"\n"+all[0].Note, says) {
		p.t.Fatalf("the decisions are %v, want the latest %s with %q\nstatus: %v", all, state, says, p.loop.Status())
	}
	return all[0]
}

// wantHeldBack checks that the status explains missing advice.
func (p *evenCluster) wantHeldBack(says string) {
	p.t.Helper()
	if s := p.loop.Status(); !strings.Contains(strings.Join(s.HeldBack, "\n"), says) {
		p.t.Errorf("the status is %v, want %q", s, says)
	}
}

// wantSetBack checks that metasrv has demoted the policy, and a part of the reason.
func (p *evenCluster) wantSetBack(says string) {
	p.t.Helper()
	settings, err := decision.SettingsOf(p.View())
	if err != nil || !slices.ContainsFunc(settings.Policies, func(s *metasrvpb.PolicySetting) bool {
		return s.Policy == capacityPolicy && s.Mode == advising && s.SetBack && strings.Contains(s.Reason, says)
	}) {
		p.t.Errorf("the policies are %v, %v; want capacity set back with %q", settings.GetPolicies(), err, says)
	}
}
