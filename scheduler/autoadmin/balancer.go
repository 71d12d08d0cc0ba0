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
	// leadWeight is the extra write load of a region leader, relative to a follower. The leader
	// also responds to clients, and sends the data to the followers.
	leadWeight = 0.03
	// startupDelay is how long a new metasrv leader waits for heartbeats before it plans anything.
	startupDelay = 2 * samplePeriod
	// eagerPeriod is how long each round looks for corrections after a change of the nodes or of
	// the settings. The replicas of a node that has returned need some time to be in sync.
	eagerPeriod = time.Minute
)

// balancer is the part of the loop that needs neither a clock nor the replicated state. Loop runs
// it on the live cluster, and Offline in the simulator.
type balancer struct {
	// window is the time between two plans. termStart is the start of the term.
	window    time.Duration
	termStart time.Time
	// nodesSeen is true if a round of this term has looked at the datanodes.
	nodesSeen bool

	usage        *usage.Samples
	speeds       *usage.Speeds
	availability map[metasrv.NodeID]*availability
	planner      balance.Planner
	// changed has the last changes of regions that were seen in this term. It outlasts the
	// procedure records, of which the state keeps only the latest.
	changed lastChanges

	// fingerprint is a hash of the nodes and the settings. Until eagerUntil, each round searches
	// for corrections. Afterwards the next search is at nextSearch.
	fingerprint            uint64
	eagerUntil, nextSearch time.Time

	// autoSince has the time since which each policy was seen in mode auto.
	autoSince map[metasrvpb.SchedulerPolicy]time.Time
	// measuredAt is the time of the last search for decisions to measure.
	measuredAt time.Time
	noise      noise
}

func newBalancer(window time.Duration, now time.Time) balancer {
	return balancer{
		window: window, termStart: now, usage: usage.NewSamples(window), speeds: usage.NewSpeeds(),
		availability: map[metasrv.NodeID]*availability{}, planner: balance.Planner{Period: int64(window / time.Second)},
		changed: lastChanges{}, autoSince: map[metasrvpb.SchedulerPolicy]time.Time{},
	}
}

// warmUpTime returns how long a new metasrv leader collects heartbeats before it balances the load.
// The load windows of tests can be shorter than a minute.
func (b *balancer) warmUpTime() time.Duration { return min(time.Minute, b.window) }

// blockReasons returns why all moves are blocked, and why load balancing is blocked. Both texts are
// for operators, and are "" if nothing is blocked.
func (b *balancer) blockReasons(m *roundState, loadHistory history.Snapshot) (all, forLoad string) {
	isNew := "the metasrv leader is new, and first hears the datanodes for "
	switch {
	case m.halted != "":
		return m.halted, ""
	case m.Paused(m.now) != "":
		return m.Paused(m.now), ""
	case m.now.Sub(b.termStart) < startupDelay:
		return isNew + formatDuration(startupDelay), ""
	case m.now.Sub(b.termStart) < b.warmUpTime():
		return "", isNew + formatDuration(b.warmUpTime())
	case !loadHistory.Observed(m.now.Add(-b.window)):
		return "", fmt.Sprintf("the load of the regions isn't known for %s yet, which takes up to %s in a new cluster",
			formatDuration(b.window), formatDuration(2*b.window))
	}
	return "", m.Missing
}

// scope selects the kinds of changes that a plan considers.
type scope int

const (
	scopeNone scope = iota
	// scopeCorrections covers full disks, violated constraints and uneven leader counts.
	scopeCorrections
	scopeAll
)

// dueScope returns the scope of the plan that is due now.
func (b *balancer) dueScope(m *roundState, loadKnown bool) scope {
	if shape := m.fingerprint(); shape != b.fingerprint {
		b.fingerprint, b.eagerUntil = shape, m.now.Add(eagerPeriod)
	}
	switch {
	case loadKnown && b.planner.Due(m.now.Unix(), m.nodes):
		return scopeAll
	case m.now.Before(b.eagerUntil) || !m.now.Before(b.nextSearch):
		return scopeCorrections
	}
	return scopeNone
}

// decide plans for a cluster with all its regions, and applies the modes and the limits.
func (b *balancer) decide(m *roundState, what scope, c *cluster, lim *limits, loadHistory history.Snapshot) (wanted []proposal, a admission) {
	b.prepare(m, c, lim)
	b.raiseSpikes(m, c, loadHistory)
	for id, s := range lim.backoffs {
		if i := c.region(id); i >= 0 { // during a cooldown, only urgent changes are planned
			r := &c.Regions[i]
			r.Fixed, r.Moved, r.Led = r.Fixed || s.isActive(m.now, true), m.now.Unix(), m.now.Unix()
		}
	}
	var decisions []balance.Decision
	held := false
	if what == scopeAll {
		decisions = b.planner.Decide(m.now.Unix(), &c.Cluster)
	} else {
		decisions, held = b.planner.Correct(m.now.Unix(), &c.Cluster)
	}
	for _, d := range decisions {
		wanted = append(wanted, c.proposal(m, d))
	}
	a = admit(wanted, lim, m.open)
	b.nextSearch = m.now.Add(b.window + b.window/10) // after the next plan for the load, if there is one
	switch {
	case what == scopeAll && a.waits:
		b.planner.Hasten()
	case held || a.waits:
		b.nextSearch = m.now.Add(b.window / 10)
	}
	// A node that has returned can lead only when its replicas have caught up.
	catchesUp := c.lastPendingReturn > 0 && m.now.Sub(time.Unix(c.lastPendingReturn, 0)) < b.window
	if held && a.started > 0 || catchesUp {
		b.eagerUntil = m.now.Add(eagerPeriod)
	}
	return wanted, a
}

// prepare adds the settings, the cooldowns and the running changes to a cluster.
func (b *balancer) prepare(m *roundState, c *cluster, lim *limits) {
	c.IgnoreViolations = !m.isEnabled(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES)
	c.Splits = m.isEnabled(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT)
	c.IgnoreFullDisks = !m.isEnabled(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF)
	c.WriteWeight, c.LeadWeight, c.Limits = m.WriteWeight, leadWeight, balanceLimits(m.Settings)
	for id, last := range b.changed {
		if m.now.Sub(last.led) > decision.MaxRest { // no cooldown is longer
			delete(b.changed, id)
		} else if i := c.region(id); i >= 0 {
			r := &c.Regions[i]
			r.Moved, r.Led, r.Manual = max(r.Moved, unix(last.moved)), unix(last.led), unix(last.manual)
		}
	}
	for _, id := range lim.rejectedSplits {
		if i := c.region(id); i >= 0 {
			c.Pending = append(c.Pending, balance.Decision{Op: balance.Split, Region: i}) // so the advice isn't repeated
		}
	}
	c.addPending(m)
}

// unix returns a time in Unix seconds, or 0 for the zero time.
func unix(t time.Time) int64 { return max(0, t.Unix()) }

// balanceLimits converts the limits for package balance. Cooldowns are rounded up to seconds,
// because 0 selects the default there.
func balanceLimits(s decision.Settings) balance.Limits {
	seconds := func(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }
	return balance.Limits{Copies: int(s.CopiesPerNode), MoveRest: seconds(s.MoveRest()), LeadRest: seconds(s.LeaderRest())}
}
