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
	// leadWeight is how much more the writes of a region load its leader, which also answers the
	// clients and sends the data to the followers.
	leadWeight = 0.03
	// hearFor is how long a new metasrv leader corrects nothing.
	hearFor = 2 * samplePeriod
	// alertFor is how long each round looks for corrections after a change of the nodes or of the
	// settings. The replicas of a node that has returned need some time to be in sync.
	alertFor = time.Minute
)

// balancer is the part of the loop that needs neither a clock nor the replicated state. Loop runs
// it on the live cluster, and Offline in the simulator.
type balancer struct {
	// window is the time between two plans, and began the beginning of the term.
	window time.Duration
	began  time.Time
	// assessed says that a round of this term has looked at the datanodes.
	assessed bool

	usage    *usage.Samples
	speeds   *usage.Speeds
	presence map[metasrv.NodeID]*presence
	planner  balance.Planner
	// changed has the last changes of regions that were seen in this term. The state forgets the
	// procedures of people and repairs when there are many later ones.
	changed lastChanges

	// shape changes with the nodes and the settings. Until alert, each round looks for corrections.
	// Otherwise the next search is at next.
	shape       uint64
	alert, next time.Time

	// auto has the time since which each policy was seen in mode auto.
	auto map[metasrvpb.SchedulerPolicy]time.Time
	// measured is the time of the last search for decisions to measure.
	measured time.Time
	noise    noise
}

func newBalancer(window time.Duration, now time.Time) balancer {
	return balancer{
		window: window, began: now, usage: usage.NewSamples(window), speeds: usage.NewSpeeds(),
		presence: map[metasrv.NodeID]*presence{}, planner: balance.Planner{Period: int64(window / time.Second)},
		changed: lastChanges{}, auto: map[metasrvpb.SchedulerPolicy]time.Time{},
	}
}

// settleFor returns how long a new metasrv leader moves nothing because of the load. It first has
// to hear the datanodes. The load windows of tests can be shorter than a minute.
func (b *balancer) settleFor() time.Duration { return min(time.Minute, b.window) }

// obstacles returns why nothing may move, and why nothing may move because of the load. Both are
// for people, and may be "".
func (b *balancer) obstacles(m *moment, past history.Lent) (all, forLoad string) {
	isNew := "the metasrv leader is new, and first hears the datanodes for "
	switch {
	case m.halted != "":
		return m.halted, ""
	case m.Paused(m.now) != "":
		return m.Paused(m.now), ""
	case m.now.Sub(b.began) < hearFor:
		return isNew + inWords(hearFor), ""
	case m.now.Sub(b.began) < b.settleFor():
		return "", isNew + inWords(b.settleFor())
	case !past.Observed(m.now.Add(-b.window)):
		return "", fmt.Sprintf("the load of the regions isn't known for %s yet, which takes up to %s in a new cluster",
			inWords(b.window), inWords(2*b.window))
	}
	return "", m.Missing
}

// scope says what a plan is about.
type scope int

const (
	nothing scope = iota
	// corrections are about full disks, violated constraints and the numbers of leaders.
	corrections
	everything
)

// due returns what is to be planned now.
func (b *balancer) due(m *moment, loadKnown bool) scope {
	if shape := m.shape(); shape != b.shape {
		b.shape, b.alert = shape, m.now.Add(alertFor)
	}
	switch {
	case loadKnown && b.planner.Due(m.now.Unix(), m.nodes):
		return everything
	case m.now.Before(b.alert) || !m.now.Before(b.next):
		return corrections
	}
	return nothing
}

// decide plans for a cluster with all its regions, and applies the modes and the limits.
func (b *balancer) decide(m *moment, what scope, c *cluster, lim *limits, past history.Lent) (wanted []proposal, a admission) {
	b.prepare(m, c, lim)
	b.raiseSpikes(m, c, past)
	for id, s := range lim.setbacks {
		if i := c.region(id); i >= 0 { // a region that rests changes only urgently
			r := &c.Regions[i]
			r.Fixed, r.Moved, r.Led = r.Fixed || s.holds(m.now, true), m.now.Unix(), m.now.Unix()
		}
	}
	var decisions []balance.Decision
	held := false
	if what == everything {
		decisions = b.planner.Decide(m.now.Unix(), &c.Cluster)
	} else {
		decisions, held = b.planner.Correct(m.now.Unix(), &c.Cluster)
	}
	for _, d := range decisions {
		wanted = append(wanted, c.proposal(m, d))
	}
	a = admit(wanted, lim, m.open)
	b.next = m.now.Add(b.window + b.window/10) // after the next plan for the load, if there is one
	switch {
	case what == everything && a.waits:
		b.planner.Hasten()
	case held || a.waits:
		b.next = m.now.Add(b.window / 10)
	}
	// A node that has returned can lead only when its replicas have caught up.
	catchesUp := c.awaited > 0 && m.now.Sub(time.Unix(c.awaited, 0)) < b.window
	if held && a.began > 0 || catchesUp {
		b.alert = m.now.Add(alertFor)
	}
	return wanted, a
}

// prepare adds the settings, the rests and the changes under way to a cluster.
func (b *balancer) prepare(m *moment, c *cluster, lim *limits) {
	c.IgnoreViolations = !m.on(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES)
	c.Splits = m.on(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT)
	c.IgnoreFullDisks = !m.on(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF)
	c.WriteWeight, c.LeadWeight, c.Limits = m.WriteWeight, leadWeight, balancedLimits(m.Settings)
	for id, last := range b.changed {
		if m.now.Sub(last.led) > decision.MaxRest { // no region rests for longer
			delete(b.changed, id)
		} else if i := c.region(id); i >= 0 {
			r := &c.Regions[i]
			r.Moved, r.Led, r.Manual = max(r.Moved, unix(last.moved)), unix(last.led), unix(last.manual)
		}
	}
	for _, id := range lim.unsplit {
		if i := c.region(id); i >= 0 {
			c.Pending = append(c.Pending, balance.Decision{Op: balance.Split, Region: i}) // as if the advice stood
		}
	}
	c.addPending(m)
}

// unix returns a time in Unix seconds, or 0 for the zero time.
func unix(t time.Time) int64 { return max(0, t.Unix()) }

// balancedLimits returns the limits in the form that package balance needs. Rests are rounded up to
// seconds, because 0 stands for the default there.
func balancedLimits(s decision.Settings) balance.Limits {
	seconds := func(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }
	return balance.Limits{Copies: int(s.CopiesPerNode), MoveRest: seconds(s.MoveRest()), LeadRest: seconds(s.LeaderRest())}
}
