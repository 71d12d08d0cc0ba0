package autoadmin

import (
	"fmt"
	"iter"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/copies"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// limits say whether a change may begin now.
type limits struct {
	decision.Settings
	now time.Time
	// halted is why nothing may move, or "".
	halted string
	// budget has the copies, also those of drains and repairs.
	budget *copies.Budget
	// returned has the times at which nodes came back.
	returned map[metasrv.NodeID]time.Time
	// busy has the procedure that changes a region.
	busy map[metasrv.RegionID]uint64
	// unopened reports whether a node has not opened its replica of a region. It may be nil.
	unopened func(region metasrv.RegionID, node uint64) bool
	// changed has the last changes of regions.
	changed lastChanges
	// setbacks has the regions that stay because a decision about them came to nothing.
	setbacks map[metasrv.RegionID]setback
	// unsplit has the regions that a person has lately refused to split.
	unsplit []metasrv.RegionID
}

// setback says until when a region stays after a decision that failed, or that a person rejected.
type setback struct {
	until    time.Time
	rejected bool
	// urgentUntil is like until, for urgent changes. Decisions of the policy balance don't set it.
	urgentUntil time.Time
}

// holds reports whether a change has to wait.
func (s setback) holds(now time.Time, urgent bool) bool {
	return now.Before(s.urgentUntil) || !urgent && now.Before(s.until)
}

// reason says for people why the region stays.
func (s setback) reason(region metasrv.RegionID) string {
	if s.rejected {
		return fmt.Sprintf("a person has rejected or cancelled the last change of region %s, and the next one may begin at %s", region, date(s.until))
	}
	return fmt.Sprintf("the last change of region %s failed, and the next one may begin at %s", region, date(s.until))
}

// wait returns why a change can't begin now, apart from the budget of copies, or "". The text stays
// the same while the reason does. An urgent change relieves a full disk or corrects a violation.
func (l *limits) wait(d *metasrvpb.Decision, urgent bool) string {
	region := metasrv.RegionID(d.RegionId)
	moves := d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA
	last := l.changed[region]
	rests := d.Policy == metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE
	switch {
	case l.halted != "":
		return l.halted
	case l.Paused(l.now) != "":
		return l.Paused(l.now)
	case l.OpensIn(l.now) > 0 && !urgent:
		return fmt.Sprintf("the next time window for changes begins at %s", date(l.now.Add(l.OpensIn(l.now))))
	case l.busy[region] != 0:
		return fmt.Sprintf("procedure %d is changing region %s", l.busy[region], region)
	case !moves && l.unopened != nil && l.unopened(region, d.ToNodeId):
		return fmt.Sprintf("node %d has not opened its replica of region %s", d.ToNodeId, region)
	case rests && moves && l.now.Sub(last.moved) < l.MoveRest():
		return fmt.Sprintf("region %s rests until %s, because a replica has moved", region, clock(last.moved.Add(l.MoveRest())))
	case rests && !moves && l.now.Sub(last.led) < l.LeaderRest() && l.returned[metasrv.NodeID(d.ToNodeId)].Unix() < last.led.Unix():
		return fmt.Sprintf("the leader of region %s rests until %s, because it has changed", region, clock(last.led.Add(l.LeaderRest())))
	case l.setbacks[region].holds(l.now, urgent):
		return l.setbacks[region].reason(region)
	}
	return ""
}

// begin counts a change that begins now, or returns why it has to wait.
func (l *limits) begin(p proposal) (waits string) {
	d := p.decision
	if why := l.wait(d, p.urgent); why != "" || d.Kind != metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA {
		return why
	}
	if why := l.budget.Wait(p.source, metasrv.NodeID(d.ToNodeId)); why != "" {
		return why
	}
	l.budget.Add(p.source, metasrv.NodeID(d.ToNodeId), p.size)
	return ""
}

func clock(at time.Time) string { return at.UTC().Format("15:04 UTC") }

func date(at time.Time) string { return at.UTC().Format("15:04 UTC on 2006-01-02") }

// decisions yields decisions, the latest first.
type decisions = iter.Seq2[*metasrvpb.Decision, error]

// limits returns the present limits, with all that counts towards them.
func (b *balancer) limits(m *moment, budget *copies.Budget, latest decisions) (*limits, error) {
	lim := &limits{
		Settings: m.Settings, now: m.now, halted: m.halted, budget: budget, changed: b.changed,
		returned: map[metasrv.NodeID]time.Time{}, busy: map[metasrv.RegionID]uint64{}, setbacks: map[metasrv.RegionID]setback{},
	}
	for id, p := range b.presence {
		lim.returned[id] = p.returned
	}
	for _, r := range m.procedures {
		lim.busy[metasrv.RegionID(r.Spec.RegionId)] = r.Id
	}
	// failures has the last failure of each region, and how long the region stays after it.
	type failure struct {
		last *metasrvpb.Decision
		rest time.Duration
	}
	failures, succeeded := map[uint64]failure{}, map[uint64]bool{}
	oldest := m.now.Add(-max(m.MoveRest(), m.LeaderRest()) - approvedFor).UnixMilli()
	for d, err := range latest {
		if err != nil {
			return nil, err
		}
		if d.DecidedAtMs < oldest {
			break
		}
		switch {
		case isFuture(d.EndedAtMs, m.now):
		case d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION:
			if d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED && m.now.Sub(time.UnixMilli(d.EndedAtMs)) < rejectedFor {
				lim.unsplit = append(lim.unsplit, metasrv.RegionID(d.RegionId))
			}
		case !isChange(d):
		case d.State == metasrvpb.DecisionState_DECISION_STATE_DONE:
			lim.changed.add(m.now, d.RegionId, changeOf(d), d.EndedAtMs)
			succeeded[d.RegionId] = true
		case d.State == metasrvpb.DecisionState_DECISION_STATE_FAILED && !succeeded[d.RegionId]:
			f, again := failures[d.RegionId]
			if !again {
				f.last = d
			}
			f.rest = min(max(retryAfter, 2*f.rest), longestRetry)
			failures[d.RegionId] = f
			lim.stay(f.last, f.rest)
		case d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED:
			lim.stay(d, rejectedFor)
		}
	}
	return lim, nil
}

// stay has a region stay for some time after the end of a decision about it.
func (l *limits) stay(d *metasrvpb.Decision, rest time.Duration) {
	id, until := metasrv.RegionID(d.RegionId), time.UnixMilli(d.EndedAtMs).Add(rest)
	if !until.After(l.now) {
		return
	}
	s := l.setbacks[id]
	if until.After(s.until) {
		s.until, s.rejected = until, d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED
	}
	if d.Policy != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE && until.After(s.urgentUntil) {
		s.urgentUntil = until
	}
	l.setbacks[id] = s
}
