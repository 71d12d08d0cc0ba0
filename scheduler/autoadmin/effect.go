package autoadmin

import (
	"fmt"
	"math"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/load"
)

const (
	// minMeasureDelay is the delay between finishing a decision and measuring its effect. It
	// exceeds load.Window, so that the averaged load excludes the cost of copying the replica.
	minMeasureDelay = load.Window*time.Second + time.Minute
	// maxMeasureDelay is the maximum delay between finishing a decision and measuring its effect.
	maxMeasureDelay = 2 * minMeasureDelay
	// The effect of a decision is evaluated only if it is large enough to measure. Its expected
	// gain must reach both minMeasurableGain and noiseSigmas standard deviations of the load noise.
	minMeasurableGain, noiseSigmas = 0.02, 3
	// maxNoiseThreshold caps the noise threshold, below which the gain of a decision is too small
	// to evaluate. Without the cap, a policy that makes the load noisy would escape evaluation.
	maxNoiseThreshold = 0.3
	// A policy is switched to "advise" mode if failureThreshold of its last policySampleSize
	// decisions were ineffective.
	policySampleSize, failureThreshold = 8, 5
	// minGainRatio is the fraction of its expected gain that a decision must achieve.
	minGainRatio = 1.0 / 3
)

// decisionEffect is how much a decision reduces the difference in utilisation between its two
// nodes.
type decisionEffect struct{ expected, actual float64 }

// isIneffective reports whether the actual gain is far below the expected gain.
func (e decisionEffect) isIneffective() bool { return e.actual < minGainRatio*e.expected }

// expectedUtilisationChange returns the predicted change in node's utilisation from executing d.
func expectedUtilisationChange(d *metasrvpb.Decision, node uint64) float64 {
	switch node {
	case d.FromNodeId:
		return d.GetExpected().GetFromUtilisation() - d.GetBefore().GetFromUtilisation()
	case d.ToNodeId:
		return d.GetExpected().GetToUtilisation() - d.GetBefore().GetToUtilisation()
	}
	return 0
}

// effectOf returns the measured and the expected gain of d. The expected gain includes concurrent
// decisions on the same nodes. ok is false if d was not measured, or if the expected gain is below
// threshold.
func effectOf(d *metasrvpb.Decision, all []*metasrvpb.Decision, threshold float64) (e decisionEffect, ok bool) {
	if d.Measured == nil || d.Before == nil || d.Expected == nil {
		return e, false
	}
	for _, other := range all {
		if other.State == metasrvpb.DecisionState_DECISION_STATE_DONE && other.EndedAtMs >= d.DecidedAtMs &&
			other.DecidedAtMs <= d.EndedAtMs+minMeasureDelay.Milliseconds() {
			e.expected += expectedUtilisationChange(other, d.ToNodeId) - expectedUtilisationChange(other, d.FromNodeId)
		}
	}
	gap := func(b *metasrvpb.LoadBalance) float64 { return b.FromUtilisation - b.ToUtilisation }
	e.actual = gap(d.Before) - gap(d.Measured)
	if e.expected < 0 { // the target node loses load, because followers serve the reads
		e = decisionEffect{-e.expected, -e.actual}
	}
	return e, e.expected >= threshold
}

// isLoadDriven reports whether d was made because of load, as opposed to a full disk or a placement
// rule. Only load-driven decisions can be evaluated by measuring load.
func isLoadDriven(d *metasrvpb.Decision) bool {
	switch d.Policy {
	case metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE:
		return true
	case metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF:
		from := balance.Node{Live: true, Utilisation: d.GetBefore().GetFromUtilisation()}
		return from.Hot()
	}
	return false
}

// isUrgent reports whether d relieves a full disk or fixes a placement violation.
func isUrgent(d *metasrvpb.Decision) bool { return !isLoadDriven(d) }

// downgradeReason returns why policy must be switched to "advise" mode, or "" if it is effective
// enough. The decisions must be sorted newest first. Decisions older than since are ignored.
func downgradeReason(policy metasrvpb.SchedulerPolicy, all []*metasrvpb.Decision, since time.Time, threshold float64) string {
	n, bad := 0, 0
	var sum decisionEffect
	last := int64(math.MaxInt64)
	for _, d := range all {
		if d.Policy != policy || d.DecidedAtMs < since.UnixMilli() || !isLoadDriven(d) || math.Abs(expectedUtilisationChange(d, d.FromNodeId)) < minMeasurableGain/10 {
			continue
		}
		if d.EndedAtMs > last {
			continue // skip overlaps, or one load shift would count as several failures
		}
		e, ok := effectOf(d, all, threshold)
		if !ok {
			continue
		}
		sum.expected, sum.actual = sum.expected+e.expected, sum.actual+e.actual
		last = d.DecidedAtMs - minMeasureDelay.Milliseconds()
		if e.isIneffective() {
			bad++
		}
		if n++; n == policySampleSize {
			break
		}
	}
	if bad < failureThreshold || !sum.isIneffective() {
		return ""
	}
	return fmt.Sprintf("%d of its last %d decisions gained less than a third of what they promised", bad, n)
}
