package nodehealth

import (
	"cmp"
	"maps"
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
	disconnects map[Party]disconnect
}

func newFrontendReports() frontendReports {
	return frontendReports{entries[Link]{}, entries[FailingRegion]{}, map[Party]disconnect{}}
}

func (f frontendReports) expire(now time.Time) {
	f.links.expire(now.Add(-frontendReportTTL))
	f.regions.expire(now.Add(-frontendReportTTL))
}

func (f frontendReports) silentLinks() (links []Link) {
	for _, e := range f.links {
		links = append(links, e.value)
	}
	return links
}

// RecordFrontend stores the report of a frontend.
func (g *Registry) RecordFrontend(req *metasrvpb.ReportFailuresRequest, now time.Time) {
	name := Printable(req.GetFrontend())
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range head(req.GetUnreachablePeers()) {
		link := Link{Caller{Frontend: name}, metasrv.NodeID(p.GetNodeId()), now.Add(-millis(p.GetDurationMs()))}
		g.frontends.links.put(entryKey{name, p.GetNodeId()}, entry[Link]{link, link.Since, now})
	}
	for _, r := range head(req.GetFailingRegions()) {
		region, since := metasrv.RegionID(r.GetRegionId()), now.Add(-millis(r.GetDurationMs()))
		if now.Sub(since) >= regionFailureTime {
			failing := FailingRegion{name, region, metasrv.NodeID(r.GetNodeId()), cmp.Or(Printable(r.GetError()), "no response"), since}
			g.frontends.regions.put(entryKey{name, r.GetRegionId()}, entry[FailingRegion]{failing, since, now})
		}
		for _, id := range head(r.GetDisconnectedNodeIds()) {
			if len(g.frontends.disconnects) < maxFrontendEntries {
				g.frontends.disconnects[Party{Node: metasrv.NodeID(id), Region: region}] = disconnect{name, now}
			}
		}
	}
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
