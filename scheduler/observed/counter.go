package observed

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
)

// Counts maps a node id to the replicas that the routes assign to the node. Nodes without replicas
// have no entry.
type Counts map[uint64]Count

// Count holds the number of replicas and region leaders on one node.
type Count struct {
	Replicas, Leaders int
	// Reserved is the total throughput reserved for the node's replicas.
	Reserved catalog.Throughput
}

// add adds the replicas of an encoded route to p if sign is 1, and subtracts them if sign is -1.
// route may be nil.
func (p Counts) add(route []byte, sign int) error {
	return router.ReplicasIn(route, func(node uint64, leads bool) {
		n := p[node]
		n.Replicas += sign
		if leads {
			n.Leaders += sign
		}
		if p[node] = n; n == (Count{}) {
			delete(p, node)
		}
	})
}

// Add adds the given counts to p, node by node.
func (p Counts) Add(other Counts) {
	for node, m := range other {
		n := p[node]
		n.Replicas, n.Leaders, n.Reserved = n.Replicas+m.Replicas, n.Leaders+m.Leaders, n.Reserved.Plus(m.Reserved)
		p[node] = n
	}
}

// Remove subtracts counts that were added before.
func (p Counts) Remove(other Counts) {
	for node, l := range other {
		n := p[node]
		n.Replicas, n.Leaders, n.Reserved = n.Replicas-l.Replicas, n.Leaders-l.Leaders, n.Reserved.Minus(l.Reserved)
		if p[node] = n; n == (Count{}) {
			delete(p, node)
		}
	}
}

// Source provides the current state and its change feed.
type Source interface {
	state.Feed
	View() state.View
}

// Counter maintains per-node replica counts and route summaries incrementally from the change feed.
// This avoids a full scan, which takes a second for a million regions.
type Counter struct {
	source Source

	mu sync.Mutex
	// routeCounts reflects the state as of revision.
	routeCounts
	revision uint64
	arrivals recentReplicaCounter
	// nodesRevision is the revision of the latest change of a node record or a cohort record.
	nodesRevision uint64
}

// routeCounts holds the totals derived from all routes at one revision.
type routeCounts struct {
	// byNode holds the totals per node. It is nil before the first full scan.
	byNode Counts
	// reservedByTable holds each table's reserved throughput per node. Most tables reserve nothing
	// and have no entry.
	reservedByTable map[metasrv.TableID]Counts
	summaries       *routeSummaries
}

// NewCounter returns a Counter. Its first use counts all routes.
func NewCounter(source Source) *Counter { return &Counter{source: source} }

// At returns a copy of the per-node counts, at least as recent as v.
func (p *Counter) At(ctx context.Context, v state.View) (Counts, error) {
	var counted Counts
	err := p.WithCounts(ctx, v.Revision(), func(current Counts, _ RecentReplicaCounts, _ uint64) error {
		counted = maps.Clone(current)
		return nil
	})
	return counted, err
}

// WithCounts brings the counts up to at least revision, and calls f with them and with the recently
// added replicas. f also receives the revision of the last node record change. f must not retain
// the maps.
func (p *Counter) WithCounts(ctx context.Context, revision uint64, f func(counted Counts, arrived RecentReplicaCounts, nodes uint64) error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.advance(ctx, revision); err != nil {
		return err
	}
	return f(p.byNode, p.arrivals.count, p.nodesRevision)
}

// advance brings the counts up to at least the given revision. The caller must hold p.mu.
func (p *Counter) advance(ctx context.Context, revision uint64) error {
	if followed, err := p.applyFeed(ctx, revision); followed || err != nil {
		return err
	}
	return p.recountAll(p.source.View())
}

// advanceToCurrent brings the counts up to the current state, and returns that state. The caller
// must hold p.mu.
func (p *Counter) advanceToCurrent(ctx context.Context) (state.View, error) {
	v := p.source.View()
	if followed, err := p.applyFeed(ctx, v.Revision()); followed || err != nil {
		return v, err
	}
	return v, p.recountAll(v)
}

// applyFeed applies the change feed up to exactly the given revision. It returns false if a full
// recount is needed. The caller must hold p.mu.
func (p *Counter) applyFeed(ctx context.Context, revision uint64) (bool, error) {
	p.arrivals.decay(time.Now())
	if p.byNode == nil {
		return false, nil
	}
	for p.revision < revision {
		revisions, err := p.source.Read(ctx, p.revision+1)
		if errors.Is(err, metasrv.ErrCompacted) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		if err := p.applyRevisions(revisions, revision); err != nil {
			p.byNode = nil // force a full recount after the partial update
			return false, err
		}
	}
	return true, nil
}

// applyRevisions updates the counts for the revisions up to last. Consecutive changes of one route
// count as one change, because a drain changes a large route once for each step of each region.
func (p *Counter) applyRevisions(revisions []state.Revision, last uint64) error {
	touched := map[metasrv.TableID]bool{} // tables whose reservations may have changed
	var routes []state.Change
	for _, r := range revisions {
		if r.Number > last {
			break
		}
		for _, c := range r.Changes {
			if id, is := catalog.TableOf(c.Key); is && (p.reservedByTable[id] != nil || catalog.ThroughputIn(c.Value) != catalog.Throughput{}) {
				touched[id] = true
			}
			switch n := len(routes); {
			case strings.HasPrefix(c.Key, heartbeat.NodePrefix), strings.HasPrefix(c.Key, heartbeat.CohortPrefix):
				p.nodesRevision = r.Number
			case n > 0 && routes[n-1].Key == c.Key:
				routes[n-1].Value = c.Value
			case strings.HasPrefix(c.Key, router.RoutePrefix):
				routes = append(routes, c)
			}
		}
		p.revision = r.Number
	}
	for _, c := range routes {
		id, err := router.TableOfRoute(c.Key)
		if err != nil {
			return err
		}
		if p.reservedByTable[id] != nil {
			touched[id] = true
		}
		err = errors.Join(
			p.byNode.add(c.Prev, -1), p.byNode.add(c.Value, 1),
			p.arrivals.add(c.Prev, -1), p.arrivals.add(c.Value, 1),
			p.summaries.remove(router.StoredRoute{Table: id, Value: c.Prev}), p.summaries.add(router.StoredRoute{Table: id, Value: c.Value}),
		)
		if err != nil {
			return err
		}
	}
	return p.recountReservations(touched)
}

// recountAll rebuilds the counts from all routes in v. It is not cancellable, because the next
// caller would have to repeat the work. The caller must hold p.mu.
func (p *Counter) recountAll(v state.View) error {
	all, err := countAll(v)
	if err != nil {
		return err
	}
	p.routeCounts, p.revision, p.nodesRevision = all, v.Revision(), v.Revision()
	return nil
}

// CountAll scans all routes in v, and returns the replica counts per node.
func CountAll(v state.View) (Counts, error) {
	all, err := countAll(v)
	return all.byNode, err
}

func countAll(v state.View) (routeCounts, error) {
	all := routeCounts{reservedByTable: map[metasrv.TableID]Counts{}, summaries: newSummaries()}
	for route, err := range router.StoredAfter(v, 0) {
		if err == nil {
			err = all.summaries.add(route)
		}
		if err != nil {
			return routeCounts{}, err
		}
	}
	all.byNode = all.summaries.counts() // avoids a second pass over the routes
	for id := range catalog.TablesWithReservations(v) {
		reserved, err := throughputReservedBy(v, id)
		if err != nil {
			return routeCounts{}, err
		}
		all.reservedByTable[id] = reserved
		all.byNode.Add(reserved)
	}
	return all, nil
}

// Loads converts each of statuses to a scheduler.NodeLoad, as Load does.
func (p Counts) Loads(statuses []heartbeat.NodeStatus) []scheduler.NodeLoad {
	loads := make([]scheduler.NodeLoad, len(statuses))
	for i, status := range statuses {
		loads[i] = p.Load(status)
	}
	return loads
}

// Load combines a node's status with its counts in p into a scheduler.NodeLoad.
func (p Counts) Load(status heartbeat.NodeStatus) scheduler.NodeLoad {
	info, stat := status.Record.GetInfo(), status.Stat
	load := scheduler.NodeLoad{
		ID:            status.ID,
		Incarnation:   metasrv.Incarnation(status.Record.GetIncarnation()),
		Role:          status.Role,
		State:         status.State,
		Legacy:        status.Record.GetLegacy(),
		Grouped:       info.GetGroup() != "",
		Unable:        status.Unable != "" || !status.StoppingSince.IsZero() || status.Stat.GetDiskFull() || stat.GetUnlistedReplicas() > 0,
		Retry:         status.Retry,
		InAvoidedZone: status.InAvoidedZone,
		Draining:      status.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED,
		Zone:          info.GetLabels()["zone"],
		Rack:          info.GetLabels()["rack"],
		Host:          info.GetLabels()["host"],
		Info:          info,
		Measured:      stat != nil,
		RCUs:          status.ReadLoad,
		WCUs:          status.Rates.WCUs,
		RCUsPerSecond: info.GetCapacity().GetRcusPerSecond(),
		WCUsPerSecond: info.GetCapacity().GetWcusPerSecond(),
		CPU:           stat.GetCpuUsage(),
		CPUCores:      info.GetCapacity().GetCpuCores(),
		ExactCores:    info.GetCapacity().Cores(),
		MemoryUsed:    stat.GetMemoryUsedBytes(),
		MemoryBytes:   info.GetCapacity().GetMemoryBytes(),
		DiskUsed:      stat.GetDiskUsedBytes(),
		DiskBytes:     info.GetCapacity().GetDiskBytes(),
	}
	if status.Fault.Suspect && status.Fault.BlocksRequests() && load.State == metasrvpb.NodeState_NODE_STATE_LIVE {
		load.State = metasrvpb.NodeState_NODE_STATE_SUSPECT // not even a last resort for a new table
	}
	load.LacksDataVersion = status.LacksDataVersion
	n := p[uint64(status.ID)]
	load.Replicas, load.Leaders = n.Replicas, n.Leaders
	load.ReservedRCUs, load.ReservedWCUs = n.Reserved.RCUs, n.Reserved.WCUs
	return load
}
