package autoadmin

import (
	"fmt"
	"math"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/history"
)

const (
	// mergeRest is how long the regions of a table must be unchanged before a merge is advised.
	mergeRest = 24 * time.Hour
	// A merged region stays below mergeLoadShare of the smallest node, and mergeSizeShare of the
	// size limit. Both are at most a quarter of what causes a split.
	mergeLoadShare, mergeSizeShare = 0.2, 0.25
)

// mergeAdviser finds regions that splits have made, and that are not needed any more.
type mergeAdviser struct {
	m           *roundState
	c           *clusterModel
	lim         *admissionLimits
	loadHistory history.Snapshot
	maxLoad     float64
}

// adviseMerges returns PROPOSED merges, at most one for each table.
func (b *balancer) adviseMerges(m *roundState, c *clusterModel, lim *admissionLimits, loadHistory history.Snapshot) (advice []*metasrvpb.Decision, err error) {
	a, busy, open := mergeAdviser{m, c, lim, loadHistory, math.Inf(1)}, m.repartitionedTables(), 0
	for _, n := range m.nodes {
		if n.Live {
			a.maxLoad = min(a.maxLoad, mergeLoadShare*n.Capacity)
		}
	}
	for id, d := range m.splitAdvice {
		if busy[id.Table()] = true; d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MERGE_REGIONS {
			open++
		}
	}
	for _, t := range c.tables {
		rests := m.now.Sub(b.repartitionedAt[t.id]) <= mergeRest
		if rests || busy[t.id] || t.index.IsSequential() || t.index.Len() < 2 || open+len(advice) >= maxSplitAdvice {
			continue
		}
		route, err := router.Route(m.view, t.id)
		if err != nil {
			return nil, err
		}
		if d := a.adviseTable(t, route.Regions); d != nil {
			d.State, advice = metasrvpb.DecisionState_DECISION_STATE_PROPOSED, append(advice, d)
		}
	}
	return advice, nil
}

// adviseTable returns the first possible merge of a range table, or the halving of a hash table if
// all of its pairs can merge. Otherwise it returns nil.
func (a mergeAdviser) adviseTable(t tableRange, regions []*storagepb.RegionRecord) (d *metasrvpb.Decision) {
	if regions[0].GetLineage().GetKeys().GetModulus() == 0 {
		for i := 1; i < len(regions) && d == nil; i++ {
			d = a.advisePair(t, regions[i-1], regions[i])
		}
		return d
	}
	half := len(regions) / 2
	for i := range half {
		if d = a.advisePair(t, regions[i], regions[i+half]); d == nil || len(regions)%2 != 0 {
			return nil
		}
	}
	d.Reason += fmt.Sprintf("; the table has a hash rule and no busy or large pair, so its %d regions become %d", len(regions), half)
	return d
}

// advisePair returns the merge of two regions, or nil. It leaves alone the regions that a table was
// created with, because their owner may expect load.
func (a mergeAdviser) advisePair(t tableRange, pair ...*storagepb.RegionRecord) *metasrvpb.Decision {
	var size, peak float64
	for _, region := range pair {
		id := metasrv.RegionID(region.RegionId)
		r := &a.c.Regions[t.regionIndex(id)]
		size += r.MB
		if len(region.GetLineage().GetSources()) == 0 || region.Lineage.Truncated || r.Fixed || r.Unopened != 0 ||
			!a.c.Nodes[r.Replicas[0]].Live || size*1e6 > mergeSizeShare*float64(a.m.SplitBytes) {
			return nil
		}
		l, known := a.loadHistory.DailyPeak(id, a.m.now)
		if peak += float64(a.m.Load(l.Read, l.Write)); !known || peak > max(1, a.maxLoad) {
			return nil
		}
	}
	first, second := metasrv.RegionID(pair[0].RegionId), metasrv.RegionID(pair[1].RegionId)
	d := a.c.newRepartition(a.m, metasrvpb.DecisionKind_DECISION_KIND_MERGE_REGIONS, t.regionIndex(first),
		fmt.Sprintf("regions %s and %s together have %.0f MB, and their peak in the last day was %.0f capacity units per second", first, second, size, peak))
	if d.OtherRegionId = uint64(second); a.lim.splitBackoffReason(d) != "" {
		return nil
	}
	return d
}
