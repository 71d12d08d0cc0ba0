package capacity

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

const (
	// A scale-out is evaluated only once its effect should stand out from noise. That takes
	// minAdditionsToEvaluate added datanodes, and an expected relative utilisation drop of
	// minExpectedDrop.
	minAdditionsToEvaluate = 3
	minExpectedDrop        = 0.2
	// minAchievedFraction is the fraction of the expected utilisation drop that a scale-out must
	// achieve to count as effective.
	minAchievedFraction = 1.0 / 3

	raiseMaximumCommand = "metactl scheduler limits --max-datanodes N"
)

// nodeLimitWarnings returns a message for operators if another datanode is needed but c.Max is
// reached. Otherwise it returns nil.
func nodeLimitWarnings(now time.Time, c Cluster, t Timing) []string {
	s := sumNodes(c.Nodes)
	if c.Max == 0 || s.count < c.Max {
		return nil
	}
	a, wanted := c.adviseAdd(now, s, t, 0)
	if !wanted {
		return nil
	}
	return []string{fmt.Sprintf("%s, but the maximum is %d datanodes; to allow more: %s", a.Why, c.Max, raiseMaximumCommand)}
}

// hasClusterSizeDoubled reports whether executed advice has doubled the cluster within 24 hours,
// adding at least three datanodes. count is the current number of datanodes.
func hasClusterSizeDoubled(count int, earlier []*metasrvpb.Decision, now time.Time) bool {
	added := 0
	for _, d := range earlier {
		if d.Kind == kindAdd && d.State == stateDone && now.Sub(time.UnixMilli(d.EndedAtMs)) < 24*time.Hour {
			added++
		}
	}
	return added >= max(defaultMinDatanodes, count-added)
}

// evaluateScaleOut measures the effect of the most recently added datanode, once its cooldown is
// over. If recent additions have not helped, it switches the policy to "advise" mode. The
// measurements are stored in the decisions, so they survive a leader change.
func (l *Loop) evaluateScaleOut(ctx context.Context, now time.Time) error {
	view := l.View()
	settings, err := decision.SettingsOf(view)
	if err != nil {
		return err
	}
	all, err := latestDecisions(view)
	if err != nil {
		return err
	}
	changes := slices.DeleteFunc(all, func(d *metasrvpb.Decision) bool { return d.State != stateDone || d.Kind == kindReplace })
	if len(changes) == 0 {
		return nil
	}
	last, t := changes[0], TimingOf(settings)
	if last.Kind != kindAdd || last.Measured != nil || !t.isCooldownOver(now, kindAdd, last) || l.lastSample.Unmeasured && causeOf(last) == causeLoad {
		return nil
	}
	s := sumNodes(l.lastSample.Nodes)
	last.Measured = &metasrvpb.LoadBalance{MeanUtilisation: s.utilisation(s.peakLoadWithin(t.Ahead))}
	if last.Cause == causeDisks {
		last.Measured.MeanUtilisation = l.lastSample.diskUsage()
	}
	if why := whyScaleOutIneffective(changes); why != "" && settings.Mode(capacityPolicy) == modeAuto {
		if err := l.downgradePolicy(ctx, settings, why); err != nil {
			return err
		}
	}
	return l.recordDecision(ctx, last)
}

// causeOf returns d.Cause. It defaults to load, because decisions recorded before cluster version 4
// have no cause.
func causeOf(d *metasrvpb.Decision) metasrvpb.AdviceCause { return cmp.Or(d.Cause, causeLoad) }

// whyScaleOutIneffective returns a message if the latest datanode additions failed to lower the
// utilisation, and "" otherwise. changes lists the executed decisions, newest first. Only
// consecutive additions that left the utilisation above the threshold count, so that gradual load
// growth is not mistaken for failure.
func whyScaleOutIneffective(changes []*metasrvpb.Decision) string {
	cause, now := causeOf(changes[0]), changes[0].GetMeasured().GetMeanUtilisation()
	limit, what := scaleOutThreshold, "mean utilisation"
	if cause == causeDisks {
		limit, what = scaleOutDiskThreshold, "use of the disks"
	}
	left := 1.0 // the expected remaining fraction of the utilisation
	for i, d := range changes {
		before := d.GetBefore().GetMeanUtilisation()
		if d.Kind != kindAdd || cause == causeNodeCount || causeOf(d) != cause || d.GetMeasured().GetMeanUtilisation() <= limit || before == 0 {
			break
		}
		left *= d.GetExpected().GetMeanUtilisation() / before
		if i+1 >= minAdditionsToEvaluate && 1-left >= minExpectedDrop && before-now < minAchievedFraction*before*(1-left) {
			return fmt.Sprintf("the last %d added datanodes should have lowered the %s from %.0f %% to %.0f %%, but it is %.0f %%",
				i+1, what, 100*before, 100*before*left, 100*now)
		}
	}
	return ""
}
