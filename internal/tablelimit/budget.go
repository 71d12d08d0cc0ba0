package tablelimit

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// smoothing is the time constant of the moving averages.
	smoothing = time.Second
	// headroom lets the demand on a node vary without refusals.
	headroom = 1.05
	// evenFraction of a limit is always divided evenly, so that no share is 0.
	evenFraction = 0.01
	// negligible is the rate below which a node counts as idle, in capacity units per second.
	negligible = 0.01
)

// budget is the read limit or the write limit of one table, with the demand for it.
type budget struct {
	// limit is in capacity units per second, or 0 for none.
	limit uint64
	// demands has no entries for idle nodes.
	demands map[metasrv.NodeID]demand
	// refusals has the last refusals of frontends, and of datanodes with faulty disks.
	refusals map[metasrv.NodeID]demand
	totals   Totals
}

// demand has the moving averages of one node, in capacity units per second.
type demand struct {
	served, refused, wanted float64
	expiresAt               time.Time
}

// record adds the report of a node, which is nil if the node was idle.
func (b *budget) record(node metasrv.NodeID, report *metasrvpb.Demand, seconds float64, expiresAt time.Time) {
	if b.limit == 0 || seconds == 0 {
		return
	}
	b.totals.ServedUnits += report.GetServedUnits()
	b.totals.RefusedUnits += report.GetRefusedUnits()
	b.totals.RefusedRequests += report.GetRefusedRequests()

	served, refused := float64(report.GetServedUnits())/seconds, float64(report.GetRefusedUnits())/seconds
	wanted := served + refused + float64(report.GetDebtUnits())/smoothing.Seconds()
	d, weight := b.demands[node], 1-math.Exp(-seconds/smoothing.Seconds())
	d.served += weight * (served - d.served)
	d.refused += weight * (refused - d.refused)
	// Without the cap, a node would keep its share long after a large demand has ended.
	d.wanted = min(d.wanted+weight*(wanted-d.wanted), float64(b.limit))
	d.expiresAt = expiresAt
	if d.wanted < negligible {
		delete(b.demands, node)
		return
	}
	if b.demands == nil {
		b.demands = map[metasrv.NodeID]demand{}
	}
	b.demands[node] = d
}

// recordRefusals adds the report of a node whose demand earns no share.
func (b *budget) recordRefusals(node metasrv.NodeID, report *metasrvpb.Demand, seconds float64, expiresAt time.Time) {
	if b.limit == 0 || seconds == 0 {
		return
	}
	b.totals.RefusedUnits += report.GetRefusedUnits()
	b.totals.RefusedRequests += report.GetRefusedRequests()
	if b.refusals == nil {
		b.refusals = map[metasrv.NodeID]demand{}
	}
	b.refusals[node] = demand{refused: float64(report.GetRefusedUnits()) / seconds, expiresAt: expiresAt}
}

// expire forgets the demand of nodes that have stopped reporting it.
func (b *budget) expire(now time.Time) {
	isExpired := func(_ metasrv.NodeID, d demand) bool { return now.After(d.expiresAt) }
	maps.DeleteFunc(b.demands, isExpired)
	maps.DeleteFunc(b.refusals, isExpired)
}

// shareOf returns the share of one of the table's nodes, or nil without a limit.
func (b *budget) shareOf(node metasrv.NodeID, nodes int, now time.Time) *metasrvpb.LimitShare {
	if b.limit == 0 {
		return nil
	}
	b.expire(now)
	wants := make([]float64, 0, len(b.demands))
	for _, d := range b.demands {
		wants = append(wants, headroom*d.wanted)
	}
	limit := float64(b.limit)
	share := fairShare(limit, headroom*b.demands[node].wanted, wants, nodes)
	burst := math.Ceil(max(share, limit/float64(nodes)))
	return &metasrvpb.LimitShare{UnitsPerSecond: share, BurstUnits: uint64(burst), TableUnitsPerSecond: b.limit}
}

// fairShare returns the max-min fair part of limit for a node that wants own. It sorts wants, which
// has the demands of all busy nodes. Half of a surplus follows the demand, and half is for load
// that moves.
func fairShare(limit, own float64, wants []float64, nodes int) float64 {
	if len(wants) == 0 {
		return limit / float64(nodes)
	}
	slices.Sort(wants)
	base, left, total := evenFraction*limit/float64(nodes), (1-evenFraction)*limit, 0.0
	for i, want := range wants {
		if level := left / float64(len(wants)-i); want > level {
			return base + min(own, level)
		}
		left -= want
		total += want
	}
	return base + own + left/2*own/total + left/2/float64(nodes)
}

func (b *budget) usage(now time.Time) Usage {
	if b.limit == 0 {
		return Usage{}
	}
	b.expire(now)
	stats := &metasrvpb.LimitStats{Limit: b.limit}
	for _, d := range b.demands {
		stats.Served += d.served
		stats.Refused += d.refused
	}
	for _, d := range b.refusals {
		stats.Refused += d.refused
	}
	return Usage{Stats: stats, Totals: b.totals}
}
