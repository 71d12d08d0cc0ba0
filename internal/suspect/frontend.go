package suspect

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// frontendReportTTL is how long an entry of a frontend's report counts.
	frontendReportTTL = 3 * time.Second
	// maxFrontendEntries limits each kind of entries, of all frontends together.
	maxFrontendEntries = 10_000
	// regionFailureTime is how long the requests to a region may fail before that is a problem.
	regionFailureTime = 20 * time.Second
)

// FailingRegion is a region in which the requests of a frontend don't succeed.
type FailingRegion struct {
	Frontend string
	Region   metasrv.RegionID
	// Node and Error describe the last attempt.
	Node  metasrv.NodeID
	Error string
	Since time.Time
}

// CrashingRequest is a request to a region during which several datanodes have crashed in turn.
type CrashingRequest struct {
	Frontend string
	Region   metasrv.RegionID
	Nodes    []metasrv.NodeID
	Since    time.Time
}

// entryKey names a frontend, and a datanode or a region.
type entryKey struct {
	frontend string
	id       uint64
}

type entry[T any] struct {
	value             T
	since, reportedAt time.Time
}

type entries[T any] map[entryKey]entry[T]

// put stores an entry. Several processes may report under one name, so a longer failure stays until
// its next report is overdue.
func (m entries[T]) put(key entryKey, e entry[T]) {
	before, known := m[key]
	isLonger := known && e.since.Sub(before.since) > time.Second && e.reportedAt.Sub(before.reportedAt) < frontendReportTTL/2
	if !isLonger && (known || len(m) < maxFrontendEntries) {
		m[key] = e
	}
}

func (m entries[T]) expire(before time.Time) {
	maps.DeleteFunc(m, func(_ entryKey, e entry[T]) bool { return e.reportedAt.Before(before) })
}

// frontendReports has the current entries of the reports of all frontends.
type frontendReports struct {
	links       entries[Link]
	regions     entries[FailingRegion]
	disconnects entries[CrashingRequest]
}

func newFrontendReports() frontendReports {
	return frontendReports{entries[Link]{}, entries[FailingRegion]{}, entries[CrashingRequest]{}}
}

func (f frontendReports) expire(now time.Time) {
	f.links.expire(now.Add(-frontendReportTTL))
	f.regions.expire(now.Add(-frontendReportTTL))
	f.disconnects.expire(now.Add(-retention))
}

func (f frontendReports) silentLinks() (links []Link) {
	for _, e := range f.links {
		links = append(links, e.value)
	}
	return links
}

// RecordFrontend stores the report of a frontend.
func (g *Registry) RecordFrontend(req *metasrvpb.ReportFailuresRequest, now time.Time) {
	name := printable(req.GetFrontend())
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range head(req.GetUnreachablePeers()) {
		link := Link{Caller{Frontend: name}, metasrv.NodeID(p.GetNodeId()), now.Add(-millis(p.GetDurationMs()))}
		g.frontends.links.put(entryKey{name, p.GetNodeId()}, entry[Link]{link, link.Since, now})
	}
	for _, r := range head(req.GetFailingRegions()) {
		region, since := metasrv.RegionID(r.GetRegionId()), now.Add(-millis(r.GetDurationMs()))
		if now.Sub(since) >= regionFailureTime {
			failing := FailingRegion{name, region, metasrv.NodeID(r.GetNodeId()), cmp.Or(printable(r.GetError()), "no response"), since}
			g.frontends.regions.put(entryKey{name, r.GetRegionId()}, entry[FailingRegion]{failing, since, now})
		}
		request := CrashingRequest{Frontend: name, Region: region, Since: since}
		for _, id := range head(r.GetDisconnectedNodeIds()) {
			if node := metasrv.NodeID(id); g.hasCrashed(node, since, now) && !slices.Contains(request.Nodes, node) {
				request.Nodes = append(request.Nodes, node)
			}
		}
		if len(request.Nodes) >= minWitnesses {
			g.frontends.disconnects.put(entryKey{id: r.GetRegionId()}, entry[CrashingRequest]{request, since, now})
		}
	}
}

// hasCrashed reports whether a node is silent, or has restarted since the given time, without an
// orderly stop. g.mu is held.
func (g *Registry) hasCrashed(id metasrv.NodeID, since, now time.Time) bool {
	n, known := g.nodes[id]
	return known && !n.Stopping && !g.reports(now).isCurrent(n) || slices.ContainsFunc(n.Restarts, since.Before)
}

// FailingRegions returns the regions that have failed for long, with the longest failure of each.
func (g *Registry) FailingRegions() map[metasrv.RegionID]FailingRegion {
	g.mu.Lock()
	defer g.mu.Unlock()
	found := map[metasrv.RegionID]FailingRegion{}
	for _, e := range g.frontends.regions {
		if other, ok := found[e.value.Region]; !ok || e.since.Before(other.Since) {
			found[e.value.Region] = e.value
		}
	}
	return found
}

// CrashingRequests returns such requests until their nodes have run for a minute. The request with
// the most nodes comes first.
func (g *Registry) CrashingRequests(now time.Time) (found []CrashingRequest) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for key, e := range g.frontends.disconnects {
		if slices.ContainsFunc(e.value.Nodes, func(id metasrv.NodeID) bool { return g.hasCrashed(id, now.Add(-crashLoopWindow), now) }) {
			found = append(found, e.value)
		} else {
			delete(g.frontends.disconnects, key)
		}
	}
	slices.SortFunc(found, func(a, b CrashingRequest) int {
		return cmp.Or(cmp.Compare(len(b.Nodes), len(a.Nodes)), a.Since.Compare(b.Since), cmp.Compare(a.Region, b.Region))
	})
	return found
}
