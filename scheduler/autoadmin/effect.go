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
	// maxLoadMismatch is the factor by which a node's change of load may differ from the promise.
	// Beyond it, demand has changed too much to tell what the decision did.
	maxLoadMismatch = 2
	// A policy is switched to "advise" mode if failureThreshold of its last policySampleSize
	// decisions were ineffective.
	policySampleSize, failureThreshold = 8, 5
	// minGainRatio is the fraction of its expected gain that a decision must achieve.
	minGainRatio = 1.0 / 3
)

// nodeEffect is what happened to the source or the target of a decision.
type nodeEffect struct {
	before, after nodeReading
	// promised is the expected change of the utilisation, including concurrent decisions.
	promised float64
}

// loadChange returns the change of the reported load, as a fraction of the node's capacity.
func (e nodeEffect) loadChange() float64 {
	change := (e.after.load - e.before.load) / e.before.capacity
	if math.Abs(change) < minGainRatio*math.Abs(e.promised) {
		// The node's total has stayed. Its replicas may claim a load that it never served.
		change += (e.after.discrepancy - e.before.discrepancy) / e.before.capacity
	}
	return change
}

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

// promisedChange returns the expected change in node's utilisation from d and from the decisions
// that ran at the same time. done lists the executed decisions, including d.
func promisedChange(d *metasrvpb.Decision, done []*metasrvpb.Decision, node uint64) (change float64) {
	for _, other := range done {
		if other.EndedAtMs >= d.DecidedAtMs && other.DecidedAtMs <= d.EndedAtMs+minMeasureDelay.Milliseconds() {
			change += expectedUtilisationChange(other, node)
		}
	}
	return change
}

// gainRatio returns the fraction of its expected gain that a decision has achieved, from 0 to 1.
// ok is false if that can't be told, or if the expected gain is below threshold.
//
// Without the decision, the moved load would still be on its source. So the gain is that load times
// the response of the utilisation to load. Demand changes both load and utilisation, and leaves the
// response as it is.
func gainRatio(from, to nodeEffect, threshold float64) (ratio float64, ok bool) {
	expected, count := 0.0, 0.0
	for _, e := range []nodeEffect{from, to} {
		if !e.before.isComparableTo(e.after) {
			continue
		}
		change := e.loadChange()
		if e.promised == 0 || change/e.promised < 1.0/maxLoadMismatch || change/e.promised > maxLoadMismatch {
			return 0, false
		}
		count++
		expected += math.Abs(change)
		ratio += min(max((e.after.utilisation-e.before.utilisation)/change, 0), 1)
	}
	if expected < threshold {
		return 0, false
	}
	return ratio / count, true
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

// trackRecord holds the results of a policy's latest decisions in "auto" mode, in this term.
type trackRecord struct {
	gainRatios []float64
	// measuredAtMs is when the latest result was added.
	measuredAtMs int64
}

// add records the gain ratio of d. It skips a decision that overlaps the previous one, or else one
// disturbance would count as several failures.
func (r *trackRecord) add(now time.Time, d *metasrvpb.Decision, ratio float64) {
	if d.EndedAtMs < r.measuredAtMs && !isFutureTimestamp(r.measuredAtMs, now) {
		return
	}
	r.measuredAtMs = now.UnixMilli()
	r.gainRatios = append(r.gainRatios, ratio)
	r.gainRatios = r.gainRatios[max(0, len(r.gainRatios)-policySampleSize):]
}

// downgradeReason returns why the policy must be switched to "advise" mode, or "".
func (r *trackRecord) downgradeReason() string {
	bad, sum := 0, 0.0
	for _, ratio := range r.gainRatios {
		sum += ratio
		if ratio < minGainRatio {
			bad++
		}
	}
	if bad < failureThreshold || sum >= minGainRatio*float64(len(r.gainRatios)) {
		return ""
	}
	return fmt.Sprintf("%d of its last %d %s", bad, len(r.gainRatios), ineffectiveSuffix)
}
