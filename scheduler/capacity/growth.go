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
	// Added datanodes are judged together when there are at least fewestJudged, and when they
	// should have lowered the utilisation by the part leastPromise. Chance does less.
	fewestJudged = 3
	leastPromise = 0.2
	// leastKept is the part of their promise that they must keep.
	leastKept = 1.0 / 3

	raiseMaximum = "metactl scheduler limits --max-datanodes N"
)

// atMaximum returns a text for people if only the maximum prevents the advice to add a datanode.
func atMaximum(now time.Time, c Cluster, t Times) []string {
	s := sum(c.Nodes)
	if c.Max == 0 || s.count < c.Max {
		return nil
	}
	a, wanted := c.add(now, s, t, 0)
	if !wanted {
		return nil
	}
	return []string{fmt.Sprintf("%s, but the maximum is %d datanodes; to allow more: %s", a.Why, c.Max, raiseMaximum)}
}

// hasDoubled reports whether advice of the last day has added half of count datanodes, and at least
// three.
func hasDoubled(count int, earlier []*metasrvpb.Decision, now time.Time) bool {
	added := 0
	for _, d := range earlier {
		if d.Kind == add && d.State == done && now.Sub(time.UnixMilli(d.EndedAtMs)) < 24*time.Hour {
			added++
		}
	}
	return added >= max(fewest, count-added)
}

// judge measures the effect of the last added datanode, once its rest is over. It sets the policy
// back if the last datanodes have not helped. The measurements are in the decisions, so the next
// metasrv leader goes on with them.
func (l *Loop) judge(ctx context.Context, now time.Time) error {
	view := l.View()
	set, err := decision.SettingsOf(view)
	if err != nil {
		return err
	}
	all, err := latest(view)
	if err != nil {
		return err
	}
	changes := slices.DeleteFunc(all, func(d *metasrvpb.Decision) bool { return d.State != done || d.Kind == replace })
	if len(changes) == 0 {
		return nil
	}
	last, t := changes[0], TimesOf(set)
	if last.Kind != add || last.Measured != nil || !t.rested(now, add, last) || l.found.Unmeasured && causeOf(last) == byLoad {
		return nil
	}
	s := sum(l.found.Nodes)
	last.Measured = &metasrvpb.LoadBalance{MeanUtilisation: s.utilisation(s.peak(t.Ahead))}
	if last.Cause == byDisks {
		last.Measured.MeanUtilisation = l.found.diskUse()
	}
	if why := futile(changes); why != "" && set.Mode(policy) == auto {
		if err := l.setBack(ctx, set, why); err != nil {
			return err
		}
	}
	return l.record(ctx, last)
}

// causeOf returns the cause of advice. Before cluster version 4, it is the load.
func causeOf(d *metasrvpb.Decision) metasrvpb.AdviceCause { return cmp.Or(d.Cause, byLoad) }

// futile returns why adding datanodes doesn't help, or "". changes has the executed decisions, the
// latest first. Only a series counts in which no datanode has ended the need for the next one. So a
// cluster whose load grows from day to day is never set back.
func futile(changes []*metasrvpb.Decision) string {
	cause, now := causeOf(changes[0]), changes[0].GetMeasured().GetMeanUtilisation()
	limit, what := fullAbove, "mean utilisation"
	if cause == byDisks {
		limit, what = addForDisks, "use of the disks"
	}
	left := 1.0 // the part of the utilisation that should be left
	for i, d := range changes {
		before := d.GetBefore().GetMeanUtilisation()
		if d.Kind != add || cause == byNumber || causeOf(d) != cause || d.GetMeasured().GetMeanUtilisation() <= limit || before == 0 {
			break
		}
		left *= d.GetExpected().GetMeanUtilisation() / before
		if i+1 >= fewestJudged && 1-left >= leastPromise && before-now < leastKept*before*(1-left) {
			return fmt.Sprintf("the last %d added datanodes should have lowered the %s from %.0f %% to %.0f %%, but it is %.0f %%",
				i+1, what, 100*before, 100*before*left, 100*now)
		}
	}
	return ""
}
