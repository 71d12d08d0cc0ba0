package simulate

import (
	"slices"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
	"github.com/metasrv/metasrv/scheduler/balance"
)

// opRefuse is the Entry.Op of a split that can't help.
const opRefuse = "refuse"

// splitObstacle returns why a split of a region is refused, or "".
func (p *simulation) splitObstacle(region int, bySize bool) string {
	switch {
	case p.scenario.Regions[region].HotKey && !bySize:
		return "one key has most of its load, and a split can't divide a key"
	case len(p.histories.tables[p.histories.ids[region].Table()-metasrv.FirstTableID]) >= partition.MaxPartitions:
		return "its table has the maximum number of regions"
	}
	return ""
}

// split refuses a split, or starts its local copy, which loads the node of the region leader.
func (p *productionPolicy) split(at int64, decided *metasrvpb.Decision) {
	region := p.histories.regionIndex(metasrv.RegionID(decided.RegionId))
	leader := p.visible.Regions[region].Replicas[0]
	d := balance.Decision{Op: balance.Split, Region: region, From: leader, To: leader, Why: decided.Reason}
	if why := p.splitObstacle(region, decided.Cause == metasrvpb.AdviceCause_ADVICE_CAUSE_REGION_SIZE); why != "" {
		p.scheduler.Refuse(decided, why)
		d.Op, d.Why = opRefuse, why
	} else {
		p.beginCopy(d, leader)
	}
	p.logDecisions(at, d)
}

// finishSplits divides the regions whose copy has ended. The lower half keeps the region's position
// and its hot key, and the upper half is appended.
func (p *simulation) finishSplits() {
	for _, i := range p.filledSplits {
		if slices.ContainsFunc(p.lostReplicas, func(l lostReplica) bool { return l.region == i }) {
			continue // a lost replica rolls the split back
		}
		p.collector.Splits++
		lower, share := &p.visible.Regions[i], 0.5
		if p.scenario.Regions[i].HotKey {
			share = 1
		}
		lower.MB /= 2
		upper := *lower
		upper.Replicas = slices.Clone(lower.Replicas)
		p.visible.Regions, p.scenario.Regions = append(p.visible.Regions, upper), append(p.scenario.Regions, p.scenario.Regions[i])
		p.loads, p.busy = append(p.loads, Load{}), append(p.busy, false)
		p.curves.write, p.curves.read = splitCurve(p.curves.write, i, share), splitCurve(p.curves.read, i, share)
		p.histories.split(i)
	}
	p.filledSplits = nil
}

// splitCurve leaves share of its load to curves[i], and appends the rest.
func splitCurve(curves []loadCurve, i int, share float64) []loadCurve {
	rest := slices.Clone(curves[i])
	for k := range rest {
		curves[i][k].scale *= share
		rest[k].scale *= 1 - share
	}
	return append(curves, rest)
}

// split gives new ids to region i and to its appended upper half.
func (m *historyRecorder) split(i int) {
	lower, upper := m.recorder.Split(m.ids[i])
	table := &m.tables[lower.Table()-metasrv.FirstTableID]
	*table = slices.Insert(*table, slices.Index(*table, i)+1, len(m.ids))
	indexes := &m.indexes[lower.Table()-metasrv.FirstTableID]
	*indexes = append(*indexes, i, len(m.ids)) // the halves have the next two numbers
	m.ids[i] = lower
	m.ids = append(m.ids, upper)
}
