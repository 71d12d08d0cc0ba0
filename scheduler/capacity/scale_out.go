package capacity

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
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
	// fillTime is how long added datanodes may stay unused, beyond the cooldown of moved regions.
	fillTime = 2 * time.Hour
)

// evaluateScaleOut measures the effect of the most recent addition. If recent additions have not
// helped, it switches the policy to "advise" mode. The measurements are stored in the decisions, so
// they survive a leader change.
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
	last, why := l.lastSample.judgeScaleOut(all, settings, now)
	if last == nil {
		return nil
	}
	if why != "" && settings.Mode(capacityPolicy) == modeAuto {
		if err := l.downgradePolicy(ctx, settings, why); err != nil {
			return err
		}
	}
	return l.recordDecision(ctx, last)
}

// executedChanges returns the executed additions and removals.
func executedChanges(all []*metasrvpb.Decision) []*metasrvpb.Decision {
	return slices.DeleteFunc(slices.Clone(all), func(d *metasrvpb.Decision) bool { return d.State != stateDone || d.Kind == kindReplace })
}

// judgeScaleOut measures the latest addition, once, when its cooldown is over. It returns that
// decision or nil, and a message if the additions have not helped.
func (o clusterObservation) judgeScaleOut(all []*metasrvpb.Decision, settings decision.Settings, now time.Time) (last *metasrvpb.Decision, why string) {
	changes, t := executedChanges(all), TimingOf(settings)
	if len(changes) == 0 {
		return nil, ""
	}
	last = changes[0]
	if last.Kind != kindAdd || last.Measured != nil || !t.isCooldownOver(now, kindAdd, last) || o.Unmeasured && isForLoad(causeOf(last)) {
		return nil, ""
	}
	last.Measured = &metasrvpb.LoadBalance{MeanUtilisation: o.measure(o.needsOf(last)[0], t)}
	return last, o.whyScaleOutIneffective(changes, settings, now)
}

// causeOf returns d.Cause. It defaults to load, because decisions recorded before cluster version 4
// have no cause.
func causeOf(d *metasrvpb.Decision) metasrvpb.AdviceCause { return cmp.Or(d.Cause, causeLoad) }

func isForLoad(cause metasrvpb.AdviceCause) bool {
	return cause == causeLoad || cause == causeBusyReplicas
}

// needsOf returns the pools of an addition. Decisions recorded before cluster version 5 are for the
// whole cluster. They lack its capacity, so the demand is taken to be unchanged.
func (c Cluster) needsOf(d *metasrvpb.Decision) []*metasrvpb.PoolNeed {
	if len(d.NeededPools) > 0 {
		return d.NeededPools
	}
	nodes := c.servingNodesOf(nil)
	need := &metasrvpb.PoolNeed{Count: 1, Cause: causeOf(d), Datanodes: cmp.Or(d.Datanodes, uint32(len(nodes)))}
	if before := d.GetBefore().GetMeanUtilisation(); before > 0 {
		need.Capacity = c.usableCapacity(nodes, need.Cause) * c.measure(need, Timing{}) / before
	}
	return []*metasrvpb.PoolNeed{need}
}

// measure returns the utilisation that has caused need, as it is now.
func (c Cluster) measure(need *metasrvpb.PoolNeed, t Timing) (used float64) {
	pools := slices.DeleteFunc(slices.Clone(c.pools()), func(p *pool) bool { return p.selectors[0].need.Phrase() != need.Phrase() })
	if len(pools) == 0 { // the rules or the zones have changed
		pools, c.survey = []*pool{{selectors: []selector{{need: need}}}}, survey{}
	}
	for _, p := range pools {
		switch part := c.within(p); need.Cause {
		case causeDisks:
			used = max(used, part.diskUsage())
		case causeBusyReplicas:
			used = max(used, part.highestUtilisation())
		default:
			s := sumNodes(part.Nodes)
			used = max(used, s.utilisation(s.peakLoadWithin(t.Ahead)))
		}
	}
	return used
}

// usableCapacity returns the load that nodes can serve, or the bytes of replicas that they can
// hold. A disk that others fill adds nothing.
func (c Cluster) usableCapacity(nodes []Node, cause metasrvpb.AdviceCause) float64 {
	capacity, bytes := 0.0, 0.0
	for _, n := range nodes {
		capacity += n.Capacity
		bytes += c.survey.totals[n.ID].bytes
	}
	if used := (Cluster{Nodes: nodes}).diskUsage(); cause == causeDisks && used > 0 {
		return max(1, bytes) / used
	}
	return capacity
}

// isSameShortage reports whether b has the most urgent pool of a, for the same cause.
func isSameShortage(a, b []*metasrvpb.PoolNeed) bool {
	if len(a) == 0 {
		return false
	}
	i := indexOfPool(b, a[0])
	return i >= 0 && b[i].Cause == a[0].Cause
}

// whyScaleOutIneffective returns a message if the latest additions have not relieved their pools,
// and "" otherwise. changes lists the executed decisions, newest first. Only consecutive additions
// count that left the utilisation above the threshold. An addition that has helped ends the series,
// so older failures alone never set the policy back.
func (o clusterObservation) whyScaleOutIneffective(changes []*metasrvpb.Decision, settings decision.Settings, now time.Time) string {
	if len(changes) > 0 && causeOf(changes[0]) == causeNodeCount {
		return o.whyPoolsHaveNotGrown(changes)
	}
	size, added := clusterSize(o.statuses), 0
	for _, d := range changes {
		needs, limit, what := o.needsOf(d), scaleOutThreshold, "load"
		if causeOf(d) == causeDisks {
			limit, what = scaleOutDiskThreshold, "data"
		}
		if d.Kind != kindAdd || causeOf(d) == causeNodeCount || d.GetMeasured().GetMeanUtilisation() <= limit || !isSameShortage(o.needsOf(changes[0]), needs) {
			return ""
		}
		added += addedFor(d, size)
		size = int(d.Datanodes)
		// Some of the added datanodes only make up for lost ones.
		gained := added - o.lostNodes()
		if gained < 1 {
			continue
		}
		var r relief
		for _, need := range slices.Backward(needs) {
			r = o.reliefOf(need, float64(gained)*float64(need.Count)/float64(max(1, d.NeededNodes)))
			if r.achieved >= minAchievedFraction*r.expected {
				return ""
			}
		}
		mayStillHelp := r.possible >= minAchievedFraction*r.expected && now.Sub(time.UnixMilli(d.EndedAtMs)) < settings.MoveCooldown()+fillTime
		if gained >= minAdditionsToEvaluate && r.expected >= minExpectedDrop && !mayStillHelp {
			return fmt.Sprintf("the last %d added datanodes should have taken %.0f %% of the %s off the %s, but took %.0f %%",
				added, 100*r.expected, what, strings.TrimSpace("former datanodes "+needs[0].Phrase()), 100*r.achieved)
		}
	}
	return ""
}

// whyPoolsHaveNotGrown judges additions for replication factors and reservations. They fail if the
// platform starts datanodes outside the pools.
func (o clusterObservation) whyPoolsHaveNotGrown(changes []*metasrvpb.Decision) string {
	hasGrown := func(need *metasrvpb.PoolNeed) bool {
		return need.Phrase() == "" || len(o.nodesOf(need))+o.Silent+len(o.Dead) > int(need.Datanodes)
	}
	size, added := clusterSize(o.statuses), 0
	for _, d := range changes {
		if !isSameShortage(changes[0].NeededPools, d.NeededPools) || slices.ContainsFunc(d.NeededPools, hasGrown) {
			break
		}
		if added += addedFor(d, size); added >= minAdditionsToEvaluate {
			return fmt.Sprintf("none of the last %d added datanodes is a datanode %s", added, d.NeededPools[0].Phrase())
		}
		size = int(d.Datanodes)
	}
	return ""
}

// relief has the fractions by which added datanodes lower the utilisation of the former ones.
// expected follows from their number, possible from their capacity, and achieved from their use.
type relief struct{ expected, possible, achieved float64 }

// reliefOf compares a pool with its former datanodes under today's demand.
func (o clusterObservation) reliefOf(need *metasrvpb.PoolNeed, added float64) (r relief) {
	nodes := o.servingNodesOf(need)
	var sizes, uses []float64
	for _, n := range nodes {
		if need.Cause != causeDisks {
			sizes, uses = append(sizes, n.Capacity), append(uses, n.recent)
		} else if n.DiskBytes > 0 {
			sizes, uses = append(sizes, float64(n.DiskBytes)), append(uses, float64(n.DiskUsed))
		}
	}
	if sumOf(sizes) == 0 || sumOf(uses) == 0 {
		return relief{}
	}
	// The platform may have added datanodes of the smallest size.
	added *= slices.Min(sizes) * float64(len(sizes)) / sumOf(sizes)
	r.expected = added / (float64(need.Datanodes) + added)
	r.possible = max(0, 1-need.Capacity/o.usableCapacity(nodes, need.Cause))
	r.achieved = r.possible
	// Capacity helps only if it is used. The least used datanodes stand for the new ones.
	if !slices.ContainsFunc(nodes, func(n Node) bool { return n.copying }) {
		slices.Sort(uses)
		r.achieved = min(r.possible, sumOf(uses[:max(0, len(uses)-int(need.Datanodes))])/sumOf(uses))
	}
	return r
}

func sumOf(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum
}
