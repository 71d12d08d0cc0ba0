package creation

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// The candidate nodes are cached for 100 µs per node, up to 50 ms, because collecting them
	// costs several hundred nanoseconds per node. In exchange, placement may see slightly stale
	// liveness and load.
	cacheTTLPerNode = 100 * time.Microsecond
	maxCacheTTL     = 50 * time.Millisecond
)

// Placer chooses the nodes of new tables. It tracks planned replicas that are not in the routes
// yet, so that concurrent creations don't all choose the same nodes.
type Placer struct {
	replicaCounter *observed.Counter
	node           state.Viewer

	mu sync.Mutex
	// reserved holds the replicas and throughput set aside for in-flight table creations and schema
	// changes.
	reserved   observed.Counts
	candidates *candidateCache
	// appliedRevision is the revision of the last applied table creation. Once applied, a table's
	// replicas leave reserved, so replica counts read at an older revision would miss them.
	appliedRevision uint64
	// rotation counts the placements. It supplies scheduler.Request.Rotation, which varies
	// tie-breaks.
	rotation atomic.Uint64
}

// NewPlacer returns a Placer. A member uses the same Placer in all its terms.
func NewPlacer(placed *observed.Counter, node state.Viewer) *Placer {
	return &Placer{replicaCounter: placed, node: node, reserved: observed.Counts{}}
}

// place calls choose with the candidate nodes, and reserves the replicas and throughput that choose
// returns. The caller must call done with the revision of the applied command, or with 0 if it
// failed.
func (p *Placer) place(
	ctx context.Context, v state.View, t *control.Term, choose func(*candidateCache) (observed.Counts, error),
) (done func(revision uint64), err error) {
	promised, err := observed.PendingReservations(v)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var chosen observed.Counts
	err = p.replicaCounter.WithCounts(ctx, max(v.Revision(), p.appliedRevision), func(counted observed.Counts, arrived observed.RecentReplicaCounts, nodesRevision uint64) error {
		cached, err := p.refreshCandidates(t, counted, promised, arrived, nodesRevision)
		if err != nil {
			return err
		}
		if chosen, err = choose(p.candidates); err != nil && cached {
			// Retry with fresh candidates, because a suitable node may have registered since they
			// were cached.
			p.candidates = nil
			if _, err := p.refreshCandidates(t, counted, promised, arrived, nodesRevision); err != nil {
				return err
			}
			chosen, err = choose(p.candidates)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	p.reserved.Add(chosen)
	return func(revision uint64) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.appliedRevision = max(p.appliedRevision, revision)
		p.reserved.Remove(chosen)
	}, nil
}

// refreshCandidates updates p.candidates, and reports whether it reused the cached node list. The
// promised argument is the throughput reserved by moves that have just started. The caller must
// hold p.mu.
func (p *Placer) refreshCandidates(t *control.Term, counted, promised observed.Counts, arrived observed.RecentReplicaCounts, nodesRevision uint64) (cached bool, err error) {
	now := time.Now()
	if cached = p.candidates.isValid(t.Tracker, nodesRevision, now); !cached {
		if p.candidates, err = gatherCandidates(p.node.View(), t, counted, nodesRevision, now); err != nil {
			return false, err
		}
	}
	for i := range p.candidates.loads {
		load := &p.candidates.loads[i]
		n, r := counted[uint64(load.ID)], p.reserved[uint64(load.ID)]
		load.Replicas, load.Leaders = n.Replicas+r.Replicas, n.Leaders+r.Leaders
		reserved := n.Reserved.Plus(r.Reserved).Plus(promised[uint64(load.ID)].Reserved)
		load.ReservedRCUs, load.ReservedWCUs = reserved.RCUs, reserved.WCUs
		load.Arrived = arrived[uint64(load.ID)] + float64(r.Replicas)
	}
	return cached, nil
}

// countByNode totals the chosen replicas, leaders and reserved throughput by node.
func countByNode(chosen [][]scheduler.Assignment, perReplica catalog.Throughput) observed.Counts {
	count := observed.Counts{}
	for _, replicas := range chosen {
		for i, a := range replicas {
			n := count[uint64(a.Node)]
			n.Replicas++
			if i == 0 {
				n.Leaders++
			}
			n.Reserved = n.Reserved.Plus(perReplica)
			count[uint64(a.Node)] = n
		}
	}
	return count
}

// candidateCache is a cached list of the registered nodes, with the data that placement needs.
type candidateCache struct {
	statuses []heartbeat.NodeStatus
	// loads is parallel to statuses. Its replica counts are refreshed for each placement.
	loads []scheduler.NodeLoad

	tracker *heartbeat.Tracker
	// nodesRevision is the revision at which any node record last changed before the cache was
	// filled. A later change invalidates the cache.
	nodesRevision uint64
	expires       time.Time
}

// gatherCandidates collects the registered nodes in view, with their load forecasts and the replica
// counts in counted.
func gatherCandidates(view state.View, t *control.Term, counted observed.Counts, nodesRevision uint64, now time.Time) (*candidateCache, error) {
	statuses, err := t.Tracker.Nodes(view, now)
	if err != nil {
		return nil, err
	}
	loads := counted.Loads(statuses)
	t.FillLoadForecasts(loads)
	t.AvoidPlannedStops(t.View(), loads)
	return &candidateCache{
		statuses: statuses, loads: loads, tracker: t.Tracker, nodesRevision: nodesRevision,
		expires: now.Add(min(time.Duration(len(statuses))*cacheTTLPerNode, maxCacheTTL)),
	}, nil
}

// isValid reports whether c is non-nil and unexpired, and neither the tracker nor any node record
// has changed.
func (c *candidateCache) isValid(t *heartbeat.Tracker, nodesRevision uint64, now time.Time) bool {
	return c != nil && c.tracker == t && c.nodesRevision == nodesRevision && now.Before(c.expires)
}

// excludeNodes returns the candidates without the given nodes.
func (c *candidateCache) excludeNodes(nodes []uint64) ([]heartbeat.NodeStatus, []scheduler.NodeLoad) {
	if len(nodes) == 0 {
		return c.statuses, c.loads
	}
	var statuses []heartbeat.NodeStatus
	var loads []scheduler.NodeLoad
	for i, status := range c.statuses {
		if !slices.Contains(nodes, uint64(status.ID)) {
			statuses, loads = append(statuses, status), append(loads, c.loads[i])
		}
	}
	return statuses, loads
}
