package autoadmin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// splitAttempt identifies the decisions that share a backoff. A region whose load no split can
// divide may still be split for its size.
type splitAttempt struct {
	region metasrv.RegionID
	kind   metasrvpb.DecisionKind
	bySize bool
}

func attemptOf(d *metasrvpb.Decision) splitAttempt {
	return splitAttempt{metasrv.RegionID(d.RegionId), d.Kind, d.Cause == metasrvpb.AdviceCause_ADVICE_CAUSE_REGION_SIZE}
}

// splitBackoff delays the next attempt after a failed or rejected decision.
type splitBackoff struct {
	last  *metasrvpb.Decision
	delay time.Duration
}

func (b splitBackoff) until() time.Time { return time.UnixMilli(b.last.EndedAtMs).Add(b.delay) }

func (b splitBackoff) failure() string {
	return fmt.Sprintf("decision %d: %s", b.last.DecisionId, strings.TrimSuffix(b.last.Note, "."))
}

// addSplitOutcome counts a split or a merge towards its backoff. Call it with the newest first.
func (l *admissionLimits) addSplitOutcome(d *metasrvpb.Decision) {
	b, again := l.splitBackoffs[attemptOf(d)]
	switch failed := d.State == metasrvpb.DecisionState_DECISION_STATE_FAILED; {
	case failed && again:
		b.delay = min(2*b.delay, maxRetryBackoff)
	case failed:
		b = splitBackoff{d, minRetryBackoff}
	case d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED && !again:
		b = splitBackoff{d, rejectionBackoff}
	default:
		return
	}
	l.splitBackoffs[attemptOf(d)] = b
}

// backsOff reports whether an attempt has to wait.
func (l *admissionLimits) backsOff(attempt splitAttempt) bool {
	b, ok := l.splitBackoffs[attempt]
	return ok && l.now.Before(b.until())
}

// splitBackoffReason returns why d must not repeat an earlier decision yet, or "".
func (l *admissionLimits) splitBackoffReason(d *metasrvpb.Decision) string {
	b := l.splitBackoffs[attemptOf(d)]
	switch {
	case !l.backsOff(attemptOf(d)):
		return ""
	case b.last.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED:
		return regionBackoff{until: b.until(), rejected: true}.reason(metasrv.RegionID(d.RegionId))
	}
	return fmt.Sprintf("%s. The next attempt may begin at %s", b.failure(), formatDate(b.until()))
}

// failedSplits returns why the last splits of each region have failed. A failure counts during its
// backoff, and while the next attempt is open. For its size, the region must still be too large.
func (c *clusterModel) failedSplits(m *roundState, lim *admissionLimits) map[metasrv.RegionID][]string {
	failed := map[metasrv.RegionID][]string{}
	for attempt, b := range lim.splitBackoffs {
		id := attempt.region
		i := c.regionIndex(id)
		switch next := m.splitAdvice[id]; {
		case i < 0, attempt.kind != metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION, b.last.State != metasrvpb.DecisionState_DECISION_STATE_FAILED:
		case attempt.bySize && c.Regions[i].MB <= float64(m.SplitBytes)/1e6:
		case lim.backsOff(attempt):
			failed[id] = append(failed[id], lim.splitBackoffReason(b.last))
		case next != nil && attemptOf(next) == attempt:
			failed[id] = append(failed[id], b.failure())
		}
	}
	for _, reasons := range failed {
		slices.Sort(reasons)
	}
	return failed
}

// markRefusedSplits lets the planner choose other regions than those in a backoff.
func (c *clusterModel) markRefusedSplits(lim *admissionLimits) {
	for attempt := range lim.splitBackoffs {
		i := c.regionIndex(attempt.region)
		if i >= 0 && attempt.kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION && !attempt.bySize && lim.backsOff(attempt) {
			c.Regions[i].SplitRefused = true
		}
	}
}
