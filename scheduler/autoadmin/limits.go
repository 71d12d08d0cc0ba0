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
	// budget counts all running replica copies, including drains and repairs.
	budget *copies.Budget
	// returned has the times at which nodes came back.
	returned map[metasrv.NodeID]time.Time
	// busy has the procedure that changes a region.
	busy map[metasrv.RegionID]uint64
	// unopened reports whether a node has not opened its replica of a region. It may be nil.
	unopened func(region metasrv.RegionID, node uint64) bool
	// changed has the last changes of regions.
	changed lastChanges
	// backoffs has the regions whose last decision failed or was rejected.
	backoffs map[metasrv.RegionID]backoff
	// rejectedSplits has the regions that an operator has recently refused to split.
	rejectedSplits []metasrv.RegionID
}

// backoff is the time until which a region isn't moved, after a failed or rejected decision.
type backoff struct {
	until    time.Time
	rejected bool
	// urgentUntil is like until, for urgent changes. Decisions of the policy balance don't set it.
	urgentUntil time.Time
}

// isActive reports whether a change has to wait.
func (s backoff) isActive(now time.Time, urgent bool) bool {
	return now.Before(s.urgentUntil) || !urgent && now.Before(s.until)
}

// reason tells operators why the region isn't moved.
func (s backoff) reason(region metasrv.RegionID) string {
	if s.rejected {
		return fmt.Sprintf("a person has rejected or cancelled the last change of region %s, and the next one may begin at %s", region, formatDate(s.until))
	}
	return fmt.Sprintf("the last change of region %s failed, and the next one may begin at %s", region, formatDate(s.until))
}

// waitReason returns why a change can't begin now, or "". It doesn't check the copy budget. The
// same reason always gives the same text. An urgent change relieves a full disk or corrects a
// violation.
func (l *limits) waitReason(d *metasrvpb.Decision, urgent bool) string {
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
		return fmt.Sprintf("the next time window for changes begins at %s", formatDate(l.now.Add(l.OpensIn(l.now))))
	case l.busy[region] != 0:
		return fmt.Sprintf("procedure %d is changing region %s", l.busy[region], region)
	case !moves && l.unopened != nil && l.unopened(region, d.ToNodeId):
		return fmt.Sprintf("node %d has not opened its replica of region %s", d.ToNodeId, region)
	case rests && moves && l.now.Sub(last.moved) < l.MoveRest():
		return fmt.Sprintf("region %s rests until %s, because a replica has moved", region, formatTime(last.moved.Add(l.MoveRest())))
	case rests && !moves && l.now.Sub(last.led) < l.LeaderRest() && l.returned[metasrv.NodeID(d.ToNodeId)].Unix() < last.led.Unix():
		return fmt.Sprintf("the leader of region %s rests until %s, because it has changed", region, formatTime(last.led.Add(l.LeaderRest())))
	case l.backoffs[region].isActive(l.now, urgent):
		return l.backoffs[region].reason(region)
	}
	return ""
}

// tryStart counts a change that begins now, or returns why it has to wait.
func (l *limits) tryStart(p proposal) (waits string) {
	d := p.decision
	if why := l.waitReason(d, p.urgent); why != "" || d.Kind != metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA {
		return why
	}
	if why := l.budget.Wait(p.source, metasrv.NodeID(d.ToNodeId)); why != "" {
		return why
	}
	l.budget.Add(p.source, metasrv.NodeID(d.ToNodeId), p.size)
	return ""
}

func formatTime(at time.Time) string { return at.UTC().Format("15:04 UTC") }

func formatDate(at time.Time) string { return at.UTC().Format("15:04 UTC on 2006-01-02") }

// decisions yields decisions, the latest first.
type decisions = iter.Seq2[*metasrvpb.Decision, error]

// limits builds the limits from the settings, the running procedures and the recent decisions.
func (b *balancer) limits(m *roundState, budget *copies.Budget, latest decisions) (*limits, error) {
	lim := &limits{
		Settings: m.Settings, now: m.now, halted: m.halted, budget: budget, changed: b.changed,
		returned: map[metasrv.NodeID]time.Time{}, busy: map[metasrv.RegionID]uint64{}, backoffs: map[metasrv.RegionID]backoff{},
	}
	for id, p := range b.availability {
		lim.returned[id] = p.returned
	}
	for _, r := range m.procedures {
		lim.busy[metasrv.RegionID(r.Spec.RegionId)] = r.Id
	}
	// failures has the last failure of each region, and the backoff after it.
	type failure struct {
		last *metasrvpb.Decision
		rest time.Duration
	}
	failures, succeeded := map[uint64]failure{}, map[uint64]bool{}
	oldest := m.now.Add(-max(m.MoveRest(), m.LeaderRest()) - approvalTTL).UnixMilli()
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
			if d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED && m.now.Sub(time.UnixMilli(d.EndedAtMs)) < rejectionBackoff {
				lim.rejectedSplits = append(lim.rejectedSplits, metasrv.RegionID(d.RegionId))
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
			f.rest = min(max(minRetryBackoff, 2*f.rest), maxRetryBackoff)
			failures[d.RegionId] = f
			lim.backOff(f.last, f.rest)
		case d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED:
			lim.backOff(d, rejectionBackoff)
		}
	}
	return lim, nil
}

// backOff blocks changes of a region for some time after the end of a decision.
func (l *limits) backOff(d *metasrvpb.Decision, rest time.Duration) {
	id, until := metasrv.RegionID(d.RegionId), time.UnixMilli(d.EndedAtMs).Add(rest)
	if !until.After(l.now) {
		return
	}
	s := l.backoffs[id]
	if until.After(s.until) {
		s.until, s.rejected = until, d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED
	}
	if d.Policy != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE && until.After(s.urgentUntil) {
		s.urgentUntil = until
	}
	l.backoffs[id] = s
}
