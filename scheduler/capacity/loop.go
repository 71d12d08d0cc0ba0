package capacity

import (
	"context"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/usage"
)

const (
	// period is the time between two rounds.
	period = 5 * time.Second
	// executionTimeout is how long the platform may take to execute a decision.
	executionTimeout = 48 * time.Hour

	policy = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
	off    = metasrvpb.PolicyMode_POLICY_MODE_OFF
	auto   = metasrvpb.PolicyMode_POLICY_MODE_AUTO
)

// Loop advises the platform during one term of the metasrv leader.
type Loop struct {
	*control.Term
	// loadHistory returns the history of a datanode.
	loadHistory func(metasrv.NodeID, time.Time) history.Report
	// platform receives the events. If it is nil, advice is only recorded.
	platform *Platform
	// termStart is the beginning of the term.
	termStart time.Time
	status    atomic.Pointer[metasrvpb.PolicyStatus]
	// replicas is the highest number of replicas that a table wanted at the last plan.
	replicas atomic.Int64

	// mu protects the sampled state below. It is never held while the platform is called, because
	// the platform may call back before it responds.
	mu      sync.Mutex
	usage   *usage.Samples
	health  map[metasrv.NodeID]*nodeHealth
	scale   capacityScale
	changes nodeChanges

	// Only the goroutine of Run uses the fields below.
	sampledAt  time.Time
	lastSample observation
	plannedAt  time.Time
	// heldBack has the reasons why the last plan withheld advice.
	heldBack []string
	attempts map[uint64]retryState
	// retryNotBefore is the time before which the platform wants no event.
	retryNotBefore time.Time
}

// New returns the loop of a term. platform may be nil.
func New(t *control.Term, report func(metasrv.NodeID, time.Time) history.Report, platform *Platform) *Loop {
	return &Loop{
		Term: t, loadHistory: report, platform: platform, termStart: time.Now(), usage: usage.NewSamples(t.LoadWindow()),
		health: map[metasrv.NodeID]*nodeHealth{}, attempts: map[uint64]retryState{},
	}
}

// samplePeriod is the time between two samples of the datanodes: a minute, or less with a shorter
// --load-window.
func (l *Loop) samplePeriod() time.Duration { return max(period, l.LoadWindow()/10) }

// Run gives advice until ctx ends.
func (l *Loop) Run(ctx context.Context) {
	for control.Pause(ctx, period) {
		if err := l.round(ctx, time.Now()); err != nil && ctx.Err() == nil {
			l.Log.Warn("the platform could not be advised yet", "error", err)
		}
	}
}

// Status returns the last plan of the policy, and why there is no advice. The mode and the numbers
// of decisions are not set.
func (l *Loop) Status() *metasrvpb.PolicyStatus {
	if s := l.status.Load(); s != nil {
		return proto.CloneOf(s)
	}
	return &metasrvpb.PolicyStatus{Policy: policy}
}

// updateStatus publishes the status. wanted is the number of changes that the last plan wanted.
func (l *Loop) updateStatus(wanted int) {
	s := &metasrvpb.PolicyStatus{Policy: policy, Wanted: uint32(wanted), HeldBack: slices.Clone(l.heldBack)}
	if !l.plannedAt.IsZero() {
		s.PlannedAtMs = l.plannedAt.UnixMilli()
	}
	if l.lastSample.unknown != "" {
		s.HeldBack = append(s.HeldBack, l.lastSample.unknown)
	}
	if l.platform == nil {
		s.HeldBack = append(s.HeldBack, "the metasrv leader has no --platform-url, so the platform gets no advice")
	}
	l.status.Store(s)
}

func (l *Loop) round(ctx context.Context, now time.Time) error {
	view := l.View()
	set, err := decision.SettingsOf(view)
	if err != nil {
		return err
	}
	if now.Sub(l.sampledAt) >= l.samplePeriod() {
		if err := l.sample(ctx, view, set, now); err != nil {
			return err
		}
		view = l.View()
	}
	if view.ClusterVersion() < decision.Since || l.Paused(view) != "" {
		return nil
	}
	open, err := l.advanceAll(ctx, view, set, now)
	if err != nil || l.lastSample.unsettled || set.Mode(policy) == off || set.Paused(now) != "" || now.Sub(l.plannedAt) < l.LoadWindow() {
		return err
	}
	l.plannedAt = now
	return l.plan(ctx, open, now)
}

// sample takes a sample of the datanodes, and corrects the times of decisions.
func (l *Loop) sample(ctx context.Context, view state.View, set decision.Settings, now time.Time) error {
	statuses, err := l.Tracker.Nodes(view, now)
	if err != nil {
		return err
	}
	copies, err := copiesOf(view)
	if err != nil {
		return err
	}
	l.lastSample, l.sampledAt = l.observe(now, TimesOf(set), statuses, copies), now
	l.updateStatus(int(l.Status().Wanted))
	if err := l.addRequirements(ctx, view, set, &l.lastSample, now); err != nil {
		l.lastSample.unsettled = true
		return err
	}
	return l.correctTimes(ctx, view, now)
}

// copiesOf returns the number of copies from and to each datanode.
func copiesOf(view state.View) (map[metasrv.NodeID]int, error) {
	copies := map[metasrv.NodeID]int{}
	for r, err := range procedure.Running(view) {
		if err != nil {
			return nil, err
		}
		if procedure.Copies(r) {
			copies[metasrv.NodeID(r.Spec.NodeId)]++
			copies[metasrv.NodeID(r.Spec.TargetNodeId)]++
		}
	}
	return copies, nil
}

// sanitizeText truncates a text and makes it valid UTF-8. The state refuses decisions that are too
// large, and can't encode other bytes.
func sanitizeText(text string) string {
	text = strings.ToValidUTF8(text, "?")
	return strings.ToValidUTF8(text[:min(len(text), decision.MaxTextBytes)], "")
}

// record stores a new or changed decision. It does nothing if the decision has changed meanwhile.
func (l *Loop) record(ctx context.Context, d *metasrvpb.Decision) error {
	if l.View().ClusterVersion() < decision.ControlsSince {
		d.AwaitsAcceptance, d.RetryAtMs, d.Datanodes, d.Cause = false, 0, 0, 0
	}
	return l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{d}})
}

// end records the final state of a decision.
func (l *Loop) end(ctx context.Context, d *metasrvpb.Decision, outcome metasrvpb.DecisionState, why string, now time.Time) error {
	d.State, d.Note, d.EndedAtMs, d.AwaitsAcceptance = outcome, sanitizeText(why), now.UnixMilli(), false
	l.Log.Info("advice about datanodes has ended", "decision", d.DecisionId, "state", outcome.String(), "reason", why)
	return l.record(ctx, d)
}

// demotePolicy switches the policy from automatic mode to advice only.
func (l *Loop) demotePolicy(ctx context.Context, set decision.Settings, why string) error {
	err := l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, set.SetBack(l.View(), policy, sanitizeText(why)))
	if err == nil {
		l.Log.Warn("a policy of the scheduler only advises now", "policy", "capacity", "reason", why)
	}
	return err
}

// ownDecisions returns the decisions in all that belong to the capacity policy.
func ownDecisions(all iter.Seq2[*metasrvpb.Decision, error]) (own []*metasrvpb.Decision, err error) {
	for d, err := range all {
		if err != nil {
			return nil, err
		}
		if d.Policy == policy {
			own = append(own, d)
		}
	}
	return own, nil
}

// latestDecisions returns all known decisions of the policy, the latest first.
func latestDecisions(view state.View) ([]*metasrvpb.Decision, error) {
	return ownDecisions(decision.Latest(view, decision.Filter{Policy: policy}, 0))
}
