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
	// measureAfter is how long after its end the effect of a decision is measured. The load of the
	// nodes is then a mean of load.Window without the copy.
	measureAfter = load.Window*time.Second + time.Minute
	// measureUntil is how long after its end an effect can be measured.
	measureUntil = 2 * measureAfter
	// A promise can be judged from leastVisible on, and from beyondDoubt standard deviations of the
	// usual changes of the load.
	leastVisible, beyondDoubt = 0.02, 3
	// alwaysVisible keeps a policy from hiding behind the changes that it causes.
	alwaysVisible = 0.3
	// judged is how many of its last decisions a policy is judged by. If at least failures of them
	// have failed, the policy may only advise.
	judged, failures = 8, 5
	// enough is the part of a promise that a decision must keep.
	enough = 1.0 / 3
)

// effect is what a decision changes about the difference between its nodes.
type effect struct{ promised, kept float64 }

// failed reports whether much too little of the promise was kept.
func (e effect) failed() bool { return e.kept < enough*e.promised }

// shift returns by how much a decision should change the utilisation of a node.
func shift(d *metasrvpb.Decision, node uint64) float64 {
	switch node {
	case d.FromNodeId:
		return d.GetExpected().GetFromUtilisation() - d.GetBefore().GetFromUtilisation()
	case d.ToNodeId:
		return d.GetExpected().GetToUtilisation() - d.GetBefore().GetToUtilisation()
	}
	return 0
}

// effectOf compares the measured load with the promise. Other decisions that were executed in the
// same time have changed the nodes too, so their promises count. ok is false if the effect is
// unknown, or the promise below visible.
func effectOf(d *metasrvpb.Decision, all []*metasrvpb.Decision, visible float64) (e effect, ok bool) {
	if d.Measured == nil || d.Before == nil || d.Expected == nil {
		return e, false
	}
	for _, other := range all {
		if other.State == metasrvpb.DecisionState_DECISION_STATE_DONE && other.EndedAtMs >= d.DecidedAtMs &&
			other.DecidedAtMs <= d.EndedAtMs+measureAfter.Milliseconds() {
			e.promised += shift(other, d.ToNodeId) - shift(other, d.FromNodeId)
		}
	}
	gap := func(b *metasrvpb.LoadBalance) float64 { return b.FromUtilisation - b.ToUtilisation }
	e.kept = gap(d.Before) - gap(d.Measured)
	if e.promised < 0 { // the node in to gives load, because followers answer the reads
		e = effect{-e.promised, -e.kept}
	}
	return e, e.promised >= visible
}

// isForLoad reports whether a decision was made because of the load. Other decisions relieve a full
// disk or follow a placement rule, so the load doesn't show whether they were right.
func isForLoad(d *metasrvpb.Decision) bool {
	switch d.Policy {
	case metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE:
		return true
	case metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF:
		from := balance.Node{Live: true, Utilisation: d.GetBefore().GetFromUtilisation()}
		return from.Hot()
	}
	return false
}

// isUrgent reports whether a decision relieves a full disk or corrects a violation.
func isUrgent(d *metasrvpb.Decision) bool { return !isForLoad(d) }

// disappointing returns why a policy shouldn't go on by itself, or "". all has the last decisions,
// the latest first. Only those since a time count.
func disappointing(policy metasrvpb.SchedulerPolicy, all []*metasrvpb.Decision, since time.Time, visible float64) string {
	n, bad := 0, 0
	var sum effect
	last := int64(math.MaxInt64)
	for _, d := range all {
		if d.Policy != policy || d.DecidedAtMs < since.UnixMilli() || !isForLoad(d) || math.Abs(shift(d, d.FromNodeId)) < leastVisible/10 {
			continue
		}
		if d.EndedAtMs > last {
			continue // one change of the load would count against both
		}
		e, ok := effectOf(d, all, visible)
		if !ok {
			continue
		}
		sum.promised, sum.kept = sum.promised+e.promised, sum.kept+e.kept
		last = d.DecidedAtMs - measureAfter.Milliseconds()
		if e.failed() {
			bad++
		}
		if n++; n == judged {
			break
		}
	}
	if bad < failures || !sum.failed() {
		return ""
	}
	return fmt.Sprintf("%d of its last %d decisions gained less than a third of what they promised", bad, n)
}
