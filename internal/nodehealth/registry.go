package nodehealth

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// MaxEntries is the number of entries that count in each list of a report.
	MaxEntries = 64
	// maxErrorChars limits the length of a reported error.
	maxErrorChars = 300
	// pingDistance is how many neighbours by id a node pings, on each side.
	pingDistance = 2
	// retention is how long silent nodes are remembered.
	retention = time.Hour
)

// Registry holds the latest reports and the Verdict of one term of the metasrv leader. It is safe
// for concurrent use.
type Registry struct {
	interval  func() time.Duration
	termStart time.Time
	verdict   atomic.Pointer[Verdict]

	mu        sync.Mutex
	nodes     map[metasrv.NodeID]Node
	frontends frontendReports
	processes map[metasrv.NodeID]process
	flaps     map[path]flap
	// ring has the nodes that ping each other, sorted.
	ring []metasrv.NodeID
	// excludedNodes and excludedReplicas are part of each HealthAdvice.
	excludedNodes, excludedReplicas []uint64
	// paused is true while metasrv moves no leaders.
	paused bool
}

// NewRegistry returns an empty Registry. interval returns the current heartbeat interval.
func NewRegistry(termStart time.Time, interval func() time.Duration) *Registry {
	g := &Registry{
		interval: interval, termStart: termStart, nodes: map[metasrv.NodeID]Node{}, frontends: newFrontendReports(),
		processes: map[metasrv.NodeID]process{}, flaps: map[path]flap{},
	}
	g.verdict.Store(&Verdict{})
	return g
}

// Verdict returns the result of the last Update.
func (g *Registry) Verdict() Verdict { return *g.verdict.Load() }

// HasFaultyDisk reports whether the last Update has confirmed that a node's disk hangs or fails.
func (g *Registry) HasFaultyDisk(id metasrv.NodeID) bool {
	cause := g.Verdict().Of(Party{Node: id}).Cause
	return cause == StorageHangs || cause == StorageFails
}

// reports returns the datanodes' reports, which are valid while g.mu is held.
func (g *Registry) reports(now time.Time) Reports {
	return Reports{Now: now, Interval: g.interval(), Nodes: g.nodes, processes: g.processes, flaps: g.flaps}
}

// RecordNode stores the heartbeat of a datanode. It sets n.UpSince and n.Restarts.
func (g *Registry) RecordNode(id metasrv.NodeID, n Node) {
	n.Report = sanitize(id, n.Report)
	g.mu.Lock()
	defer g.mu.Unlock()
	before, known := g.nodes[id]
	n.UpSince, n.Restarts, n.hold = before.UpSince, before.Restarts, before.hold
	if n.Incarnation != before.Incarnation || !g.reports(n.ReportedAt).isCurrent(before) {
		n.UpSince = n.ReportedAt
	}
	if known && n.Incarnation > before.Incarnation && !before.Stopping {
		kept := n.Restarts[max(0, len(n.Restarts)+1-crashLoopRestarts):]
		n.Restarts = append(slices.Clip(kept), n.ReportedAt)
	}
	if n.Incarnation == before.Incarnation {
		n.store = before.store
	}
	n.store = n.store.after(n)
	g.nodes[id] = n
}

// sanitize returns a copy of the report of a node that is bounded in size, and has each peer once.
func sanitize(node metasrv.NodeID, r *metasrvpb.HealthReport) *metasrvpb.HealthReport {
	clean := &metasrvpb.HealthReport{
		SyncTimeUs: r.GetSyncTimeUs(), Pings: r.GetPings(), IdleMs: r.GetIdleMs(), Overloaded: r.GetOverloaded(), Copying: r.GetCopying(),
		SharedStoreError: Printable(r.GetSharedStoreError()), SharedStoreProbeUs: new(r.GetSharedStoreProbeUs()),
		SharedStoreUpkeepError: new(Printable(r.GetSharedStoreUpkeepError())), SharedStoreUnsafe: new(Printable(r.GetSharedStoreUnsafe())),
	}
	for _, f := range head(r.GetStorageFaults()) {
		if (f.GetRegionId() == 0) == (f.GetReplicaId() == 0) {
			clean.StorageFaults = append(clean.StorageFaults, &metasrvpb.StorageFault{
				Kind: f.GetKind(), RegionId: f.GetRegionId(), ReplicaId: f.GetReplicaId(), DurationMs: f.GetDurationMs(), Error: Printable(f.GetError()),
			})
		}
	}
	for _, p := range head(r.GetUnreachablePeers()) {
		repeats := func(other *metasrvpb.UnreachablePeer) bool { return other.GetNodeId() == p.GetNodeId() }
		if p.GetNodeId() != uint64(node) && !slices.ContainsFunc(clean.UnreachablePeers, repeats) {
			clean.UnreachablePeers = append(clean.UnreachablePeers, &metasrvpb.UnreachablePeer{NodeId: p.GetNodeId(), DurationMs: p.GetDurationMs()})
		}
	}
	for _, s := range head(r.GetRefusedSenders()) {
		clean.RefusedSenders = append(clean.RefusedSenders, s.WithSender(Printable(s.GetSender())))
	}
	return clean
}

func head[T any](list []T) []T { return list[:min(len(list), MaxEntries)] }

// Printable returns the start of text as one line.
func Printable(text string) string {
	words := strings.FieldsFunc(fmt.Sprintf("%.*s", maxErrorChars, text), func(r rune) bool { return !unicode.IsPrint(r) })
	return strings.Join(words, " ")
}

// Update judges the latest reports. paused is true if metasrv moves no leaders at the moment. Calls
// must not overlap.
func (g *Registry) Update(now time.Time, paused bool) Verdict {
	g.mu.Lock()
	maps.DeleteFunc(g.nodes, func(_ metasrv.NodeID, n Node) bool { return now.Sub(n.ReportedAt) > retention })
	g.frontends.expire(now)
	g.forgetHarmlessDisconnects(now)
	g.forgetOldOutages(now)
	r := g.reports(now)
	r.Nodes, r.FrontendLinks = maps.Clone(r.Nodes), g.frontends.silentLinks()
	r.processes = maps.Clone(r.processes)
	r.flaps = maps.Clone(r.flaps)
	g.mu.Unlock()

	v := Judge(g.Verdict(), r)
	ring := r.ring()
	nodes := v.flapping.excludedNodes()
	var replicas []uint64
	for _, f := range v.Findings {
		switch {
		case !f.Suspect:
		case f.Replica == 0 && (f.Cause == StorageSlow || f.Cause == StorageHangs || f.Cause == CrashLoop):
			nodes = append(nodes, uint64(f.Node))
		case f.Cause == StorageSlow:
			replicas = append(replicas, uint64(f.Replica))
		}
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.ring, g.excludedNodes, g.excludedReplicas, g.paused = ring, nodes, head(replicas), paused
	g.verdict.Store(&v)
	return v
}

// Advice returns the response to the health report of a node.
func (g *Registry) Advice(id metasrv.NodeID) *metasrvpb.HealthAdvice {
	g.mu.Lock()
	defer g.mu.Unlock()
	advice := &metasrvpb.HealthAdvice{}
	// A node that must give up its leaders needs successors, even slow ones.
	n, isOwn := g.nodes[id], func(f Finding) bool { return f.Node == id }
	v := g.Verdict()
	behindLinks := v.flapping.followers[id]
	excludes := !g.paused && len(g.excludedNodes)+len(g.excludedReplicas)+len(behindLinks) > 0
	if excludes && !n.Stopping && !n.DiskFull && !slices.ContainsFunc(v.Findings, isOwn) {
		advice.ExcludedNodeIds = slices.Concat(g.excludedNodes, behindLinks)
		advice.ExcludedReplicaIds = g.excludedReplicas
	}
	own, pings := slices.BinarySearch(g.ring, id)
	if !pings {
		return advice
	}
	for i := range min(len(g.ring), 2*pingDistance+1) {
		if peer := g.ring[(own+i+pingDistance*(len(g.ring)-1))%len(g.ring)]; peer != id {
			advice.PingPeers = append(advice.PingPeers, &metasrvpb.Peer{Id: uint64(peer), Addr: g.nodes[peer].Addr})
		}
	}
	return advice
}

// AwaitsVerdict reports whether the in-sync changes of a node must wait, because it may be at fault
// and not its followers.
func (g *Registry) AwaitsVerdict(id metasrv.NodeID, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.reports(now)
	lost, silence := r.newlyLostPeers(id, g.Verdict(), g.termStart)
	if n := g.nodes[id]; len(lost) > 0 && silence >= time.Second {
		n.hold = hold{peers: lost, until: now.Add(r.maxAge())}
		g.nodes[id] = n
	}
	return !g.paused && (len(lost) > 0 || r.lasts(g.nodes[id].hold))
}

// IsOverloaded reports whether load explains the delays of a node.
func (g *Registry) IsOverloaded(id metasrv.NodeID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.nodes[id].Report.GetOverloaded()
}

// RefusedSenders returns the senders of other incarnations that the running datanodes report.
func (g *Registry) RefusedSenders(now time.Time) map[metasrv.NodeID][]*metasrvpb.IncarnationStamp {
	g.mu.Lock()
	defer g.mu.Unlock()
	byNode := map[metasrv.NodeID][]*metasrvpb.IncarnationStamp{}
	for id, n := range g.nodes {
		if senders := n.Report.GetRefusedSenders(); len(senders) > 0 && g.reports(now).isCurrent(n) {
			byNode[id] = senders
		}
	}
	return byNode
}
