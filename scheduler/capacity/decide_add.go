package capacity

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// shortageOf returns what p needs beyond the joining datanodes. c is the part of the cluster within
// p. The count is 0 or less if p needs nothing.
func (c Cluster) shortageOf(now time.Time, p *pool, joining []Node, times Timing, slack float64) shortage {
	t := sumNodes(c.Nodes)
	if t.count == 0 {
		return shortage{}
	}
	s := shortage{pool: p, typical: c.typicalNode()}
	subject, grown := p.describe(t.count), Cluster{Nodes: slices.Concat(c.Nodes, joining)}
	consider := func(a Advice, count int) {
		if s.count <= 0 {
			s.Advice = a
		}
		s.count = max(s.count, count)
	}
	limit := scaleOutThreshold - slack
	if a, ok := c.adviseAddForLoad(now, t, subject, times.Ahead, limit); ok {
		a.isConfirmed = c.replicaLoad(p) > limit*t.capacity
		missing := max(t.peakLoadWithin(times.Ahead), c.recentDemand())/limit - sumNodes(grown.Nodes).capacity
		consider(a, roundUp(missing/s.typical.Capacity))
	}
	if !c.Unmeasured && !c.Rough && c.overloadedFor >= lastingOverload && slices.ContainsFunc(c.Nodes, c.isCrowded) {
		used := c.highestUtilisation()
		consider(Advice{
			Kind: kindAdd, Cause: causeBusyReplicas, Needed: now, Before: used, After: min(used, packingLimit), isConfirmed: true,
			Why: fmt.Sprintf("an overload has lasted for more than %s, and %d busy replicas don't fit on %s", formatDuration(lastingOverload), len(p.busy), subject),
		}, nodesToPack(p.busy, grown.Nodes, s.typical.Capacity))
	}
	if used := c.diskUsage(); used > scaleOutDiskThreshold-slack {
		bytes, size := grown.diskBytes()
		consider(Advice{
			Kind: kindAdd, Cause: causeDisks, Needed: now, Before: used, After: t.utilisationAfterAdd(used),
			Why: fmt.Sprintf("the disks of %s are filled to %.0f %% on average", subject, 100*used),
		}, roundUp((bytes/(scaleOutDiskThreshold-slack)-size)/float64(s.typical.DiskBytes)))
	}
	if why, wanted := c.requiredSize(p); wanted > t.count {
		used := t.utilisation(t.load)
		consider(Advice{Kind: kindAdd, Cause: causeNodeCount, Needed: now, Before: used, After: t.utilisationAfterAdd(used), Why: why}, wanted-t.count-len(joining))
	}
	if !c.Unmeasured && t.capacity > 0 {
		s.Forecast = t.forecast()
	}
	return s
}

// roundUp converts a fractional number of datanodes to a count. It ignores rounding errors.
func roundUp(nodes float64) int { return int(math.Ceil(min(nodes, decision.MaxDatanodes) - 1e-9)) }

// typicalNode returns an empty datanode with the mean capacity and the mean known disk size.
func (c Cluster) typicalNode() (typical Node) {
	nodes, disks := c.nodesOf(nil), uint64(0)
	for _, n := range nodes {
		typical.Capacity += n.Capacity / float64(len(nodes))
		typical.DiskBytes += n.DiskBytes
		if n.DiskBytes > 0 {
			disks++
		}
	}
	typical.DiskBytes /= max(1, disks)
	return typical
}

// replicaLoad returns the load that the replicas confined to p have reported.
func (c Cluster) replicaLoad(p *pool) (sum float64) {
	for _, n := range c.Nodes {
		sum += p.confined[n.ID].load
	}
	return sum
}

// recentDemand returns the load of the last minutes, including what saturated datanodes hide.
func (c Cluster) recentDemand() (sum float64) {
	for _, n := range c.Nodes {
		if c.isCrowded(n) {
			sum += max(n.recent, hiddenDemandFactor*min(n.recent, n.Capacity))
		} else {
			sum += n.recent
		}
	}
	return sum
}

// highestUtilisation returns the recent utilisation of the busiest datanode.
func (c Cluster) highestUtilisation() (used float64) {
	for _, n := range c.Nodes {
		if !n.Leaving && n.Capacity > 0 {
			used = max(used, n.recent/n.Capacity)
		}
	}
	return used
}

// adviseAddForNumber returns advice for the minimum, the replication factors and the reservations,
// and the number of missing datanodes.
func (c Cluster) adviseAddForNumber(now time.Time) (a Advice, missing int) {
	t := sumNodes(c.Nodes)
	used := t.utilisation(t.load)
	a = Advice{Kind: kindAdd, Cause: causeNodeCount, Needed: now, Before: used, After: t.utilisationAfterAdd(used)}
	count := t.count + c.Silent + len(c.Dead) // silent and dead nodes return or are replaced
	switch {
	case count < c.Min:
		a.Why = fmt.Sprintf("there are %d datanodes, and the minimum is %d", count, c.Min)
	case count < c.Replicas:
		a.Why = fmt.Sprintf("there are %d datanodes, and a table wants %d replicas", count, c.Replicas)
	case c.Reserved > 1:
		a.Why = fmt.Sprintf("tables have reserved %.0f %% of what %d datanodes can serve", 100*c.Reserved, t.count)
	}
	return a, max(c.Min, c.Replicas, roundUp(c.Reserved*float64(count))) - count
}

// requiredSize returns how many datanodes p needs for the replication factors and the reservations
// of its tables. c is the part of the cluster within p. It leaves the whole cluster to
// adviseAddForNumber, and waits until lost datanodes return or are replaced.
func (c Cluster) requiredSize(p *pool) (why string, size int) {
	if p.specificity() == 0 || c.lostNodes() > 0 {
		return "", 0
	}
	count, share := len(c.nodesOf(nil)), c.reservedShare(p)
	if size = roundUp(share * float64(count)); size > p.maxReplicas {
		return fmt.Sprintf("tables have reserved %.0f %% of what %s can serve", 100*share, p.describe(count)), size
	}
	return fmt.Sprintf("the cluster has %s, and a table wants %d replicas", p.describe(count), p.maxReplicas), p.maxReplicas
}

// reservedShare returns the reserved fraction of the throughput of p, or 0 if that is unknown.
func (c Cluster) reservedShare(p *pool) float64 {
	var reserved, capacity placement.Throughput
	for _, n := range c.Nodes {
		reserved = reserved.Plus(1, p.confined[n.ID].reserved)
		if n.Leaving {
			continue
		}
		if n.reservable.RCUs == 0 || n.reservable.WCUs == 0 {
			return 0
		}
		capacity = capacity.Plus(1, n.reservable)
	}
	return max(reserved.RCUs/capacity.RCUs, reserved.WCUs/capacity.WCUs)
}

// adviseAddForLoad returns advice to add a datanode if the mean utilisation exceeds limit now or
// within horizon.
func (c Cluster) adviseAddForLoad(now time.Time, t clusterTotals, subject string, horizon time.Duration, limit float64) (Advice, bool) {
	if c.Unmeasured || c.Rough {
		return Advice{}, false
	}
	peak, forecast := t.utilisation(t.peakLoadWithin(horizon)), t.forecast()
	at := slices.IndexFunc(forecast, func(u float64) bool { return u > limit })
	if peak <= limit || at < 0 {
		return Advice{}, false
	}
	needed := now
	if at > 0 { // interpolate between the hourly forecasts
		part := (limit - forecast[at-1]) / (forecast[at] - forecast[at-1])
		needed = now.Add(time.Duration((float64(at-1) + part) * float64(time.Hour)))
	}
	return Advice{
		Kind: kindAdd, Cause: causeLoad, Needed: needed, Before: peak, After: t.utilisationAfterAdd(peak),
		Why: fmt.Sprintf("the mean utilisation of %s is expected to reach %.0f %% in the next %s, and is above %.0f %% from %s on",
			subject, 100*peak, formatDuration(horizon), 100*limit, needed.UTC().Format("2006-01-02 15:04Z")),
	}, true
}

// diskUsage returns the cluster's disk usage as a fraction. Leaving datanodes contribute their data
// but not their disk space. Datanodes with an unknown disk size are ignored.
func (c Cluster) diskUsage() float64 {
	used, size := c.diskBytes()
	if size == 0 {
		return 0
	}
	return used / size
}

func (c Cluster) diskBytes() (used, size float64) {
	for _, n := range c.Nodes {
		if n.DiskBytes == 0 {
			continue
		}
		used += float64(min(n.DiskUsed, n.DiskBytes))
		if !n.Leaving {
			size += float64(n.DiskBytes)
		}
	}
	return used, size
}
