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
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/usage"
)

const (
	// roundPeriod is the time between two rounds.
	roundPeriod = 5 * time.Second
	// executionTimeout is how long the platform may take to execute a decision.
	executionTimeout = 48 * time.Hour

	capacityPolicy = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
	modeOff        = metasrvpb.PolicyMode_POLICY_MODE_OFF
	modeAuto       = metasrvpb.PolicyMode_POLICY_MODE_AUTO
)

// Loop produces advice to add, remove or replace datanodes. It runs on the metasrv leader for one
// raft term.
type Loop struct {
	*control.Term
	// loadHistory returns the load history of the given datanode.
	loadHistory func(metasrv.NodeID, time.Time) history.Report
	// platform is the webhook client. If it is nil, advice is recorded but not sent.
	platform        *Platform
	minSamplePeriod time.Duration
	// termStart is when this member became the metasrv leader.
	termStart time.Time
	status    atomic.Pointer[metasrvpb.PolicyStatus]
	// maxReplicas is the highest replication factor of any table, as of the last plan.
	maxReplicas atomic.Int64
	lastSurvey  atomic.Pointer[survey]

	// mu protects the sampled state below. It is never held while the platform is called, because
	// the platform may call back before it responds.
	mu      sync.Mutex
	usage   *usage.Samples
	health  map[metasrv.NodeID]*nodeHealth
	scale   capacityScale
	changes nodeChanges
	// overloadedFor is how long some datanode has been saturated.
	overloadedFor time.Duration

	// Only the goroutine of Run uses the fields below.
	sampledAt  time.Time
	lastSample clusterObservation
	plannedAt  time.Time
	// heldBack lists the reasons why the last plan withheld advice.
	heldBack []string
	retries  map[uint64]retryState
	// retryNotBefore suspends all webhook deliveries until this time, for example after a
	// Retry-After header.
	retryNotBefore time.Time
}

// New returns the capacity loop for the leader term t. platform may be nil.
func New(t *control.Term, report func(metasrv.NodeID, time.Time) history.Report, platform *Platform) *Loop {
	return &Loop{
		Term: t, loadHistory: report, platform: platform, termStart: time.Now(), usage: usage.NewSamples(t.LoadWindow()),
		health: map[metasrv.NodeID]*nodeHealth{}, retries: map[uint64]retryState{}, minSamplePeriod: roundPeriod,
	}
}

// samplePeriod is the time between two samples of the datanodes: a minute, or less with a shorter
// --load-window.
func (l *Loop) samplePeriod() time.Duration { return max(l.minSamplePeriod, l.LoadWindow()/10) }

// Run produces and delivers scaling advice until ctx is cancelled.
func (l *Loop) Run(ctx context.Context) {
	for control.Pause(ctx, roundPeriod) {
		if err := l.runRound(ctx, time.Now()); err != nil && ctx.Err() == nil {
			l.Log.Warn("the platform could not be advised yet", "error", err)
		}
	}
}

// Status returns the result of the last plan and any reasons why advice was withheld. The mode and
// the decision counts are left unset.
func (l *Loop) Status() *metasrvpb.PolicyStatus {
	if s := l.status.Load(); s != nil {
		return proto.CloneOf(s)
	}
	return &metasrvpb.PolicyStatus{Policy: capacityPolicy}
}

// updateStatus sets the value returned by Status. wanted is the number of changes that the last
// plan proposed.
func (l *Loop) updateStatus(wanted int) {
	s := &metasrvpb.PolicyStatus{Policy: capacityPolicy, Wanted: uint32(wanted), HeldBack: slices.Clone(l.heldBack)}
	if !l.plannedAt.IsZero() {
		s.PlannedAtMs = l.plannedAt.UnixMilli()
	}
	if l.lastSample.unusableReason != "" {
		s.HeldBack = append(s.HeldBack, l.lastSample.unusableReason)
	}
	if l.platform == nil {
		s.HeldBack = append(s.HeldBack, "the metasrv leader has no --platform-url, so the platform gets no advice")
	}
	l.status.Store(s)
}

func (l *Loop) runRound(ctx context.Context, now time.Time) error {
	view := l.View()
	settings, err := decision.SettingsOf(view)
	if err != nil {
		return err
	}
	if now.Sub(l.sampledAt) >= l.samplePeriod() {
		if err := l.sampleDatanodes(ctx, view, settings, now); err != nil {
			return err
		}
		view = l.View()
	}
	if view.ClusterVersion() < decision.Since || l.HaltReason(view) != "" {
		return nil
	}
	open, err := l.advanceOpenDecisions(ctx, view, settings, now)
	if err != nil || l.lastSample.adviceBlocked || settings.Mode(capacityPolicy) == modeOff || settings.PauseReason(now) != "" || now.Sub(l.plannedAt) < l.LoadWindow() {
		return err
	}
	l.plannedAt = now
	return l.planScaling(ctx, open, now)
}

// sampleDatanodes refreshes l.lastSample from the datanodes' status. It also corrects decision
// timestamps that lie in the future.
func (l *Loop) sampleDatanodes(ctx context.Context, view state.View, settings decision.Settings, now time.Time) error {
	statuses, err := l.Tracker.Nodes(view, now)
	if err != nil {
		return err
	}
	copies, err := countCopiesByNode(view)
	if err != nil {
		return err
	}
	l.lastSample, l.sampledAt = l.observe(now, TimingOf(settings), statuses, copies), now
	l.updateStatus(int(l.Status().Wanted))
	if err := l.addSizingConstraints(ctx, view, settings, &l.lastSample, now); err != nil {
		l.lastSample.adviceBlocked = true
		return err
	}
	return l.clampFutureTimestamps(ctx, view, now)
}

// countCopiesByNode counts the running replica copies from and to each datanode.
func countCopiesByNode(view state.View) (map[metasrv.NodeID]int, error) {
	copies := map[metasrv.NodeID]int{}
	for r, err := range procedure.Running(view) {
		if err != nil {
			return nil, err
		}
		if err := observed.CountFills(view, r, copies); err != nil {
			return nil, err
		}
		if procedure.IsCopyingReplica(r) {
			copies[metasrv.NodeID(r.Spec.NodeId)]++
			copies[metasrv.NodeID(r.Spec.TargetNodeId)]++
		}
	}
	return copies, nil
}

// sanitizeText truncates text and replaces invalid UTF-8. A decision can't be stored if it is too
// large or contains invalid UTF-8.
func sanitizeText(text string) string {
	text = strings.ToValidUTF8(text, "?")
	return strings.ToValidUTF8(text[:min(len(text), decision.MaxTextBytes)], "")
}

// recordDecision persists the new or updated decision d. The update is ignored if the stored
// decision was modified concurrently.
func (l *Loop) recordDecision(ctx context.Context, d *metasrvpb.Decision) error {
	if l.View().ClusterVersion() < decision.OperatorControlsVersion {
		d.AwaitsAcceptance, d.RetryAtMs, d.Datanodes, d.Cause = false, 0, 0, 0
	}
	if l.View().ClusterVersion() < decision.PoolsVersion {
		d.NeededNodes, d.NeededPools = 0, nil
	}
	return l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{d}})
}

// finishDecision moves d to the terminal state outcome and persists it.
func (l *Loop) finishDecision(ctx context.Context, d *metasrvpb.Decision, outcome metasrvpb.DecisionState, why string, now time.Time) error {
	d.State, d.Note, d.EndedAtMs, d.AwaitsAcceptance = outcome, sanitizeText(why), now.UnixMilli(), false
	l.Log.Info("advice about datanodes has ended", "decision", d.DecisionId, "state", outcome.String(), "reason", why)
	return l.recordDecision(ctx, d)
}

// downgradePolicy switches the capacity policy from "auto" to "advise" mode, in which its decisions
// need an operator's approval.
func (l *Loop) downgradePolicy(ctx context.Context, settings decision.Settings, why string) error {
	err := l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, settings.DowngradeCommand(l.View(), capacityPolicy, sanitizeText(why)))
	if err == nil {
		l.Log.Warn("a policy of the scheduler only advises now", "policy", "capacity", "reason", why)
	}
	return err
}

// capacityDecisions collects the decisions of the capacity policy from the given iterator.
func capacityDecisions(all iter.Seq2[*metasrvpb.Decision, error]) (own []*metasrvpb.Decision, err error) {
	for d, err := range all {
		if err != nil {
			return nil, err
		}
		if d.Policy == capacityPolicy {
			own = append(own, d)
		}
	}
	return own, nil
}

// latestDecisions returns all retained decisions of the capacity policy, newest first.
func latestDecisions(view state.View) ([]*metasrvpb.Decision, error) {
	return capacityDecisions(decision.Latest(view, decision.Filter{Policy: capacityPolicy}, 0))
}
