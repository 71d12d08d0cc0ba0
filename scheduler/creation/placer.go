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
	// Candidates are cached for 100 µs per node, at most 50 ms. Collecting them takes some hundred
	// nanoseconds per node. With cached candidates, a creation may choose a node that has just
	// become suspect, or use an old load.
	cacheTTLPerNode = 100 * time.Microsecond
	maxCacheTTL     = 50 * time.Millisecond
)

// Placer chooses the nodes of new tables. It also counts the replicas of unfinished creations,
// which the routes don't have yet. Otherwise many concurrent creations would choose the same nodes.
type Placer struct {
	placed *observed.Counter
	node   state.Viewer

	mu sync.Mutex
	// reserved has the replicas and the throughput of unfinished table creations and changes.
	reserved   observed.Counts
	candidates *candidates
	// executed is the revision of the latest executed creation. Its replicas are no longer
	// reserved. So the count of replicas must be at this revision or later.
	executed uint64
	// rotation is the number of placements.
	rotation atomic.Uint64
}

// NewPlacer returns the Placer of a member.
func NewPlacer(placed *observed.Counter, node state.Viewer) *Placer {
	return &Placer{placed: placed, node: node, reserved: observed.Counts{}}
}

// place calls choose with the candidates, and reserves what it returns. The caller must call done
// with the revision of the creation, or with 0 if the creation has failed.
func (p *Placer) place(
	ctx context.Context, v state.View, t *control.Term, choose func(*candidates) (observed.Counts, error),
) (done func(revision uint64), err error) {
	promised, err := observed.Promised(v)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var chosen observed.Counts
	err = p.placed.Use(ctx, max(v.Revision(), p.executed), func(counted observed.Counts, arrived observed.Arrived, nodes uint64) error {
		cached, err := p.refreshCandidates(t, counted, promised, arrived, nodes)
		if err != nil {
			return err
		}
		if chosen, err = choose(p.candidates); err != nil && cached {
			// A missing node may have registered since the candidates were cached.
			p.candidates = nil
			if _, err := p.refreshCandidates(t, counted, promised, arrived, nodes); err != nil {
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
		p.executed = max(p.executed, revision)
		p.reserved.Remove(chosen)
	}, nil
}

// refreshCandidates updates the candidates. It returns true if they came from the cache. promised
// has the reservations of moves that have just begun. p.mu is held.
func (p *Placer) refreshCandidates(t *control.Term, counted, promised observed.Counts, arrived observed.Arrived, nodes uint64) (cached bool, err error) {
	now := time.Now()
	if cached = p.candidates.isValid(t.Tracker, nodes, now); !cached {
		if p.candidates, err = gatherCandidates(p.node.View(), t, counted, nodes, now); err != nil {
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

// countOf returns the chosen replicas by node. Each of them reserves a throughput.
func countOf(chosen [][]scheduler.Assignment, each catalog.Throughput) observed.Counts {
	count := observed.Counts{}
	for _, replicas := range chosen {
		for i, a := range replicas {
			n := count[uint64(a.Node)]
			n.Replicas++
			if i == 0 {
				n.Leaders++
			}
			n.Reserved = n.Reserved.Plus(each)
			count[uint64(a.Node)] = n
		}
	}
	return count
}

// candidates are the registered nodes, with the data that placement needs.
type candidates struct {
	statuses []heartbeat.NodeStatus
	// loads has the same nodes as statuses, with the replica counts of the latest placement.
	loads []scheduler.NodeLoad

	tracker *heartbeat.Tracker
	// nodesRevision is the revision of the latest change of a node record that the candidates
	// include.
	nodesRevision uint64
	expires       time.Time
}

// gatherCandidates returns the candidates in a state. The forecasts depend on the replicas in
// counted.
func gatherCandidates(view state.View, t *control.Term, counted observed.Counts, nodes uint64, now time.Time) (*candidates, error) {
	statuses, err := t.Tracker.Nodes(view, now)
	if err != nil {
		return nil, err
	}
	loads := counted.Loads(statuses)
	t.Expect(loads)
	return &candidates{
		statuses: statuses, loads: loads, tracker: t.Tracker, nodesRevision: nodes,
		expires: now.Add(min(time.Duration(len(statuses))*cacheTTLPerNode, maxCacheTTL)),
	}, nil
}

// isValid reports whether the cached candidates are still valid.
func (c *candidates) isValid(t *heartbeat.Tracker, nodes uint64, now time.Time) bool {
	return c != nil && c.tracker == t && c.nodesRevision == nodes && now.Before(c.expires)
}

// without returns the candidates without the given nodes.
func (c *candidates) without(nodes []uint64) ([]heartbeat.NodeStatus, []scheduler.NodeLoad) {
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
