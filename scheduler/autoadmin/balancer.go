package autoadmin

import (
	"fmt"
	"math"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/usage"
)

const (
	// leaderWriteOverhead is the extra write load of a region leader, relative to a follower. The
	// leader also responds to clients, and sends the data to the followers.
	leaderWriteOverhead = 0.03
	// startupDelay is how long a new metasrv leader waits for heartbeats before it plans anything.
	startupDelay = 2 * samplePeriod
	// After the nodes or the settings change, placement is checked in every round for
	// fastRecheckPeriod. One check is not enough, because the replicas of a rejoined node need time
	// to catch up.
	fastRecheckPeriod = time.Minute
)

// balancer holds the planning logic, independent of the clock and the replicated state. Loop uses
// it for the live cluster, and SimulatedLoop uses it for the simulator.
type balancer struct {
	// window is the planning interval. termStart is when this member became the metasrv leader.
	window    time.Duration
	termStart time.Time
	// nodesSeen is true once addNodes has run in this term.
	nodesSeen bool
	// skipsBalance keeps all regions in their cooldown, so that only urgent changes are planned.
	skipsBalance bool

	usage        *usage.Samples
	speeds       *usage.SpeedEstimator
	availability map[metasrv.NodeID]*nodeAvailability
	planner      balance.Planner
	// lastChanges records when each region last moved or changed its leader. It is kept in memory
	// because old procedure records are evicted from the state.
	lastChanges changeTimesByRegion
	departures  departures
	// repartitionedAt records when the regions of a table were last split, merged or truncated.
	repartitionedAt map[metasrv.TableID]time.Time
	keyChecks       keyChecks

	// fingerprint is a hash that detects changes of the nodes and the settings. Placement is
	// checked in every round until fastRecheckUntil, and after that at nextPlacementCheck.
	fingerprint                          uint64
	fastRecheckUntil, nextPlacementCheck time.Time

	// trackRecords has an entry for each policy in "auto" mode.
	trackRecords map[metasrvpb.SchedulerPolicy]*trackRecord
	// retries has the backoffs of the policies that were set back. Its values are never modified.
	retries map[metasrvpb.SchedulerPolicy]*metasrvpb.PolicyRetry
	// baselines has the latest decision of each region, until it is too late to measure it.
	baselines map[metasrv.RegionID]*baseline
	// measuredAt is when the loop last looked for finished decisions whose effect should be
	// measured.
	measuredAt time.Time
	noise      noiseEstimator
}

func newBalancer(window time.Duration, now time.Time) balancer {
	return balancer{
		window: window, termStart: now, usage: usage.NewSamples(window), speeds: usage.NewSpeedEstimator(),
		availability: map[metasrv.NodeID]*nodeAvailability{}, planner: balance.Planner{Period: int64(window / time.Second)},
		lastChanges: changeTimesByRegion{}, departures: departures{},
		repartitionedAt: map[metasrv.TableID]time.Time{},
		trackRecords:    map[metasrvpb.SchedulerPolicy]*trackRecord{}, baselines: map[metasrv.RegionID]*baseline{},
		retries:   map[metasrvpb.SchedulerPolicy]*metasrvpb.PolicyRetry{},
		keyChecks: keyChecks{all: map[splitAttempt]*keyCheck{}},
	}
}

// warmUpTime returns how long a new metasrv leader collects heartbeats before it balances load: one
// minute, or one window if that is shorter, as in tests.
func (b *balancer) warmUpTime() time.Duration { return min(time.Minute, b.window) }

// blockReasons returns two explanations for operators: why no change at all may start, and why no
// load-driven change may start. Each is "" if it doesn't apply.
func (b *balancer) blockReasons(m *roundState, loadHistory history.Snapshot) (all, forLoad string) {
	isNew := "the metasrv leader is new, and first hears the datanodes for "
	switch {
	case m.haltReason != "":
		return m.haltReason, ""
	case m.PauseReason(m.now) != "":
		return m.PauseReason(m.now), ""
	case m.now.Sub(b.termStart) < startupDelay:
		return isNew + formatDuration(startupDelay), ""
	case m.now.Sub(b.termStart) < b.warmUpTime():
		return "", isNew + formatDuration(b.warmUpTime())
	case !loadHistory.HasHistorySince(m.now.Add(-b.window)):
		return "", fmt.Sprintf("the load of the regions isn't known for %s yet, which takes up to %s in a new cluster",
			formatDuration(b.window), formatDuration(2*b.window))
	}
	return "", m.Missing
}

// planScope selects the kinds of changes that a plan considers.
type planScope int

const (
	scopeNone planScope = iota
	// scopePlacementFixes covers full disks, violated constraints and uneven leader counts.
	scopePlacementFixes
	scopeAll
)

// plansSplits reports whether a plan considers splits. While the capacities are unknown, as in an
// idle cluster, no plan has scopeAll. Regions can still be too large then.
func (m *roundState) plansSplits(what planScope) bool { return what == scopeAll || m.Missing != "" }

// duePlanScope returns which kinds of changes should be planned in this round.
func (b *balancer) duePlanScope(m *roundState, loadKnown bool) planScope {
	if shape := m.fingerprint(); shape != b.fingerprint {
		b.fingerprint, b.fastRecheckUntil = shape, m.now.Add(fastRecheckPeriod)
	}
	switch {
	case loadKnown && b.planner.Due(m.now.Unix(), m.nodes):
		return scopeAll
	case m.now.Before(b.fastRecheckUntil) || !m.now.Before(b.nextPlacementCheck):
		return scopePlacementFixes
	}
	return scopeNone
}

// planChanges plans the changes for c, which must include all regions, and filters them through the
// policy modes and the limits.
func (b *balancer) planChanges(m *roundState, what planScope, c *clusterModel, lim *admissionLimits, loadHistory history.Snapshot) (wanted []proposal, a admissionResult) {
	b.addPlanningInputs(m, c)
	b.addLatestLoads(m, c, loadHistory)
	b.raiseSpikeForecasts(m, c, loadHistory)
	for id, s := range lim.backoffs {
		if i := c.regionIndex(id); i >= 0 { // during a cooldown, only urgent changes are planned
			r := &c.Regions[i]
			r.Fixed, r.Moved, r.Led = r.Fixed || s.isActive(m.now, true), m.now.Unix(), m.now.Unix()
		}
	}
	if b.skipsBalance {
		for i := range c.Regions {
			c.Regions[i].Moved, c.Regions[i].Led = m.now.Unix(), m.now.Unix()
		}
	}
	c.markRefusedSplits(lim)
	var decisions []balance.Decision
	held := false
	if what == scopeAll {
		decisions = b.planner.Decide(m.now.Unix(), &c.Cluster)
	} else {
		decisions, held = b.planner.PlanCorrections(m.now.Unix(), &c.Cluster)
	}
	var splits []proposal
	for _, d := range decisions {
		if d.Op == balance.Split {
			splits = append(splits, c.toProposal(m, d))
		} else {
			wanted = append(wanted, c.toProposal(m, d))
		}
	}
	a = admitProposals(wanted, lim, m.open)
	b.recordBaselines(m, a.accepted)
	if m.plansSplits(what) && c.Splits {
		wanted = append(wanted, b.planSplits(m, c, lim, splits, &a)...)
	}
	b.explainOverloads(m, c, lim, a)
	b.nextPlacementCheck = m.now.Add(b.window + b.window/10) // just after the next load plan is due
	switch {
	case what == scopeAll && a.hasDeferred:
		b.planner.ShortenInterval()
	case held || a.hasDeferred:
		b.nextPlacementCheck = m.now.Add(b.window / 10)
	}
	// Keep checking in every round after a node rejoins, because it can't take leaders until its
	// replicas have caught up.
	catchesUp := c.latestUnsyncedRejoin > 0 && m.now.Sub(time.Unix(c.latestUnsyncedRejoin, 0)) < b.window
	if held && a.startedCount > 0 || catchesUp {
		b.fastRecheckUntil = m.now.Add(fastRecheckPeriod)
	}
	return wanted, a
}

// addPlanningInputs copies the settings, the cooldowns and the in-flight changes into c before
// planning.
func (b *balancer) addPlanningInputs(m *roundState, c *clusterModel) {
	c.IgnoreViolations = !m.isPolicyEnabled(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES)
	c.Splits = m.isPolicyEnabled(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT)
	c.PromptSplits = m.Mode(splitPolicy) == metasrvpb.PolicyMode_POLICY_MODE_AUTO
	c.IgnoreFullDisks = !m.isPolicyEnabled(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF)
	c.FullCooldowns = !m.hasAutoRelief() // a move of the policy balance would not be admitted earlier
	c.WriteWeight, c.LeadWeight, c.Limits = m.WriteWeight, leaderWriteOverhead, balanceLimits(m.Settings)
	for id, last := range b.lastChanges {
		if m.now.Sub(last.leaderChangedAt) > decision.MaxCooldown { // every cooldown has expired
			delete(b.lastChanges, id)
		} else if i := c.regionIndex(id); i >= 0 {
			r := &c.Regions[i]
			r.Moved, r.Led, r.Manual = max(r.Moved, unixSeconds(last.movedAt)), unixSeconds(last.leaderChangedAt), unixSeconds(last.manuallyMovedAt)
		}
	}
	b.departures.markRegions(m, c)
	c.addPendingChanges(m)
}

// unixSeconds returns t in Unix seconds, or 0 for the zero time.
func unixSeconds(t time.Time) int64 { return max(0, t.Unix()) }

// balanceLimits converts s to balance.Limits. Cooldowns are rounded up to whole seconds, because
// package balance treats 0 as "use the default".
func balanceLimits(s decision.Settings) balance.Limits {
	seconds := func(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }
	return balance.Limits{Copies: int(s.CopiesPerNode), MoveRest: seconds(s.MoveCooldown()), LeadRest: seconds(s.LeaderCooldown())}
}
