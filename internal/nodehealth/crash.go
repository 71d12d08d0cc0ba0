package nodehealth

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// A disconnect belongs to a crash if it was last reported within crashReportDelay of it.
	crashReportDelay = 15 * time.Second
	// crashSeriesGap is the longest time between two crashes that may have the same cause.
	crashSeriesGap = 2 * time.Minute
)

// disconnect is a connection that broke during a request to a region.
type disconnect struct {
	frontend   string
	reportedAt time.Time
}

// CrashingRequest names a region whose requests were running when several datanodes crashed in
// turn.
type CrashingRequest struct {
	Frontend string
	Region   metasrv.RegionID
	Nodes    []metasrv.NodeID
}

// wasCrash reports whether a node has ended at the time of d without an orderly stop, and has not
// run for a minute since. g.mu is held.
func (g *Registry) wasCrash(id metasrv.NodeID, d disconnect, now time.Time) bool {
	n, known := g.nodes[id]
	if known && !n.Stopping && !g.reports(now).isCurrent(n) && n.ReportedAt.Sub(d.reportedAt).Abs() < crashReportDelay {
		return true
	}
	return slices.ContainsFunc(n.Restarts, func(at time.Time) bool {
		return d.reportedAt.Sub(at) < crashReportDelay && now.Sub(at) < crashLoopWindow
	})
}

// forgetHarmlessDisconnects deletes the disconnects that belong to no crash. g.mu is held.
func (g *Registry) forgetHarmlessDisconnects(now time.Time) {
	maps.DeleteFunc(g.frontends.disconnects, func(p Party, d disconnect) bool {
		return now.Sub(d.reportedAt) > crashReportDelay && !g.wasCrash(p.Node, d, now)
	})
}

// CrashingRequests returns such regions, the one with the most nodes first. Under load, they
// include regions that only had the same leaders as the harmful one.
func (g *Registry) CrashingRequests(now time.Time) (found []CrashingRequest) {
	g.mu.Lock()
	defer g.mu.Unlock()
	all, crashes := g.frontends.disconnects, map[metasrv.RegionID][]Party{}
	for p, d := range all {
		if g.wasCrash(p.Node, d, now) {
			crashes[p.Region] = append(crashes[p.Region], p)
		}
	}
	for region, parties := range crashes {
		slices.SortFunc(parties, func(a, b Party) int { return all[b].reportedAt.Compare(all[a].reportedAt) })
		r := CrashingRequest{Frontend: all[parties[0]].frontend, Region: region, Nodes: []metasrv.NodeID{parties[0].Node}}
		for i := 1; i < len(parties) && all[parties[i-1]].reportedAt.Sub(all[parties[i]].reportedAt) <= crashSeriesGap; i++ {
			r.Nodes = append(r.Nodes, parties[i].Node)
		}
		slices.Sort(r.Nodes)
		if len(r.Nodes) >= minWitnesses {
			found = append(found, r)
		}
	}
	slices.SortFunc(found, func(a, b CrashingRequest) int {
		return cmp.Or(cmp.Compare(len(b.Nodes), len(a.Nodes)), cmp.Compare(a.Region, b.Region))
	})
	return found
}
