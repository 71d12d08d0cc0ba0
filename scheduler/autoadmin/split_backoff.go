package autoadmin

import (
	"fmt"
	"maps"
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

func (l *admissionLimits) dropExpiredSplitBackoffs() {
	maps.DeleteFunc(l.splitBackoffs, func(_ splitAttempt, b splitBackoff) bool { return !l.now.Before(b.until()) })
}

// splitBackoffReason returns why d must not repeat an earlier decision yet, or "".
func (l *admissionLimits) splitBackoffReason(d *metasrvpb.Decision) string {
	b, ok := l.splitBackoffs[attemptOf(d)]
	switch {
	case !ok:
		return ""
	case b.last.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED:
		return regionBackoff{until: b.until(), rejected: true}.reason(metasrv.RegionID(d.RegionId))
	}
	return fmt.Sprintf("decision %d: %s. The next attempt may begin at %s", b.last.DecisionId, strings.TrimSuffix(b.last.Note, "."), formatDate(b.until()))
}

// markRefusedSplits lets the planner choose other regions than those in a backoff.
func (c *clusterModel) markRefusedSplits(lim *admissionLimits) {
	for attempt := range lim.splitBackoffs {
		if i := c.regionIndex(attempt.region); i >= 0 && attempt.kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION && !attempt.bySize {
			c.Regions[i].SplitRefused = true
		}
	}
}
