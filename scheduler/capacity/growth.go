package capacity

import (
	"fmt"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

const raiseMaximumCommand = "metactl scheduler limits --max-datanodes N"

// nodeLimitWarnings returns a message for operators if another datanode is needed but c.Max is
// reached. Otherwise it returns nil.
func nodeLimitWarnings(now time.Time, c Cluster, t Timing) []string {
	if c.Max == 0 || len(c.nodesOf(nil)) < c.Max {
		return nil
	}
	a, wanted := c.adviseAdd(now, t, 0)
	if !wanted {
		return nil
	}
	return []string{fmt.Sprintf("%s, but the maximum is %d datanodes; to allow more: %s", a.Why, c.Max, raiseMaximumCommand)}
}

// limitGrowth lowers the number of datanodes that a adds to what is safe without a person. If no
// datanode may be added, it returns the reason.
func (o clusterObservation) limitGrowth(a *Advice, settings decision.Settings, earlier []*metasrvpb.Decision, now time.Time) string {
	if a.Kind != kindAdd || settings.Mode(capacityPolicy) != modeAuto {
		return ""
	}
	count := len(o.nodesOf(nil))
	limit := max(defaultMinDatanodes, count)
	if changes := executedChanges(earlier); o.whyScaleOutIneffective(changes, settings, now) != "" && isSameShortage(a.Pools, changes[0].NeededPools) {
		limit = 1 // a retry after a setback risks one datanode
	}
	factor, grown := 2, "doubled"
	if a.isConfirmed {
		factor, grown = 4, "quadrupled"
	}
	if o.Max == 0 {
		added := o.addedWithinDay(earlier, now)
		limit = min(limit, max(defaultMinDatanodes, (factor-1)*(count-added))-added)
	}
	limit = max(limit, o.Min-count)
	a.limitTo(max(1, limit))
	if limit < 1 {
		return fmt.Sprintf("the number of datanodes has %s within a day, to %d; to allow more: %s", grown, count, raiseMaximumCommand)
	}
	return ""
}

// addedWithinDay returns how many datanodes the platform has added for advice in the last 24 hours.
func (o clusterObservation) addedWithinDay(earlier []*metasrvpb.Decision, now time.Time) (added int) {
	size := clusterSize(o.statuses)
	for _, d := range executedChanges(earlier) {
		if d.Kind == kindAdd && now.Sub(time.UnixMilli(d.EndedAtMs)) < 24*time.Hour {
			added += addedFor(d, size)
		}
		size = int(d.Datanodes)
	}
	return added
}

// addedFor returns how many datanodes the platform has added for d, given the later cluster size.
func addedFor(d *metasrvpb.Decision, size int) int {
	return max(1, min(int(d.NeededNodes), size-int(d.Datanodes)))
}
