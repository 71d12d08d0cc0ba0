package datanode

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/internal/incarnation"
	"github.com/metasrv/metasrv/client/internal/ping"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Heartbeats is the part of client.HeartbeatTask that a Manager uses. A wrapper should also pass on
// the methods HealthAdvice and IncarnationStamp.
type Heartbeats interface {
	Incarnation() uint64
	Beat()
	ChangeInSync(change *metasrvpb.InSyncChange)
}

// Leases is the part of client.RegionKeeper that a Manager uses.
type Leases interface {
	Lead(region metasrv.RegionID, replica metasrv.ReplicaID, epoch uint64)
	Stop(region metasrv.RegionID)
	Lease(region metasrv.RegionID, epoch uint64) client.LeaseStatus
	AwaitFirstLease(ctx context.Context, region metasrv.RegionID, epoch uint64) error
}

// ManagerConfig holds the dependencies of a Manager. An Agent supplies Heartbeats and Leases.
type ManagerConfig struct {
	// Self identifies this datanode.
	Self       client.Addressee
	Store      Store
	Heartbeats Heartbeats
	Leases     Leases
	// RequireLease, Pinger and MaxPrepareTime are described in Config.
	RequireLease bool
	Pinger       Pinger
	// Seals, usually the Folder, lets a wide table be sealed with one write. Store.Assign is not
	// called for these seals. If it is nil, clients wait until each replica has stored its own.
	Seals          SealStore
	MaxPrepareTime time.Duration
	// Logger may be nil.
	Logger *slog.Logger
}

// Manager gives the replicas of a Store their roles, drives their replication, and decides when a
// request may be acknowledged. It is safe for concurrent use.
type Manager struct {
	cfg     ManagerConfig
	started atomic.Bool
	ctx     context.Context
	cancel  context.CancelFunc
	work    sync.WaitGroup

	seals      *sealBatch
	keyWatches keyWatches
	health     nodeHealth
	calls      storageCalls
	pings      ping.Monitor
	guard      *incarnation.Guard
	// leaderSlots and followerSlots are separate, so that a follower never stalls behind new
	// writes.
	leaderSlots, followerSlots *semaphore.Weighted
	// pipelines is true if the replicas are Pipeliners, and stages if they are Stagers.
	pipelines, stages bool

	// mu is locked last, after region.mu and leadership.mu.
	mu      sync.Mutex
	regions map[metasrv.RegionID]*region
	// contacts has the slots of awaitContactSlot, by node.
	contacts map[uint64]*semaphore.Weighted
	// roundTrips has the filters of roundTripTo, by node.
	roundTrips map[uint64]*roundTripFilter
	// fillers has the targets that local replicas name. The semaphores limit their work.
	fillers                map[metasrv.RegionID]*filler
	creations, firstCopies *semaphore.Weighted
}

// NewManager returns a Manager that refuses requests until Start. The caller must close it.
func NewManager(cfg ManagerConfig) *Manager {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	m := &Manager{cfg: cfg, regions: map[metasrv.RegionID]*region{}, contacts: map[uint64]*semaphore.Weighted{}}
	m.fillers, m.firstCopies = map[metasrv.RegionID]*filler{}, semaphore.NewWeighted(maxFirstCopies)
	m.creations = semaphore.NewWeighted(maxCreations)
	m.pipelines = supports[batchSender, Pipeliner](cfg.Store)
	m.stages = supports[stagingStore, Stager](cfg.Store)
	m.roundTrips = map[uint64]*roundTripFilter{}
	m.seals = newSealBatch(cfg.Store, cfg.Seals)
	source, _ := cfg.Heartbeats.(incarnation.Source) // may be nil
	m.guard = incarnation.NewGuard(source, cfg.Logger)
	slots := int64(writesPerCore * runtime.GOMAXPROCS(0))
	m.leaderSlots, m.followerSlots = semaphore.NewWeighted(slots), semaphore.NewWeighted(slots)
	m.health.requestedAt, m.calls.byRegion = time.Now(), map[metasrv.RegionID]replicaCalls{}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

// Start begins to serve the replicas. An Agent calls it once metasrv has confirmed the cluster of
// the data folder, because another cluster uses the same ids for other data.
func (m *Manager) Start() {
	if m.started.Swap(true) {
		return
	}
	for _, id := range m.cfg.Store.Regions() {
		m.Refresh(id)
	}
	m.spawn(m.monitor)
	m.spawn(m.watchDisk)
	m.spawn(m.watchPeers)
	if m.cfg.Seals != nil {
		m.spawn(func() { every(m.ctx, time.Second, m.seals.prune) })
	}
}

// Ready returns metasrv.ErrNotReady before Start.
func (m *Manager) Ready() error {
	if m.started.Load() {
		return nil
	}
	return metasrv.ErrNotReady.With("node %s has not heard from metasrv yet whether its data belongs to this cluster", m.cfg.Self.Node)
}

// Refresh tells the Manager that the Store has gained or lost a replica by itself, or has found
// damage, after Start. A stored leader resumes leading, unless it is damaged.
func (m *Manager) Refresh(id metasrv.RegionID) {
	if m.started.Load() {
		m.region(id).lead()
		m.fillTargets(m.state(id))
		m.cfg.Heartbeats.Beat()
	}
}

// Close stops the replication, which fails the writes in progress.
func (m *Manager) Close() {
	m.mu.Lock()
	m.cancel()
	m.mu.Unlock()
	m.work.Wait()
}

// spawn runs fn in a goroutine that Close waits for. It does nothing after Close.
func (m *Manager) spawn(fn func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() == nil {
		m.work.Go(fn)
	}
}

// region returns the volatile state of a region, and creates it if needed.
func (m *Manager) region(id metasrv.RegionID) *region {
	if g := m.existingRegion(id); g != nil {
		return g
	}
	stored := m.state(id) // without m.mu, because it calls the Store
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.regions[id] == nil {
		m.regions[id] = &region{m: m, id: id, startConfig: stored.Config, storage: semaphore.NewWeighted(1)}
	}
	return m.regions[id]
}

// existingRegion is like region, but returns nil if the region has no volatile state yet.
func (m *Manager) existingRegion(id metasrv.RegionID) *region {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.regions[id]
}

// withStorage calls fn while nothing else changes the replica of a region. state.ID is 0 if there
// is no replica.
func (m *Manager) withStorage(ctx context.Context, id metasrv.RegionID, fn func(g *region, state ReplicaState) error) error {
	g := m.region(id)
	if err := g.storage.Acquire(ctx, 1); err != nil {
		return err
	}
	defer g.storage.Release(1)
	if g.forgotten {
		return m.withStorage(ctx, id, fn)
	}
	err := fn(g, m.state(id))
	m.recordError(id, err)
	after := m.state(id)
	m.fillTargets(after)
	if g.forgotten = after.ID == 0; g.forgotten {
		g.stopLeading(math.MaxUint64)
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.regions, id)
	}
	return err
}

// state returns the replica of a region. Its ID is 0 if there is none.
func (m *Manager) state(id metasrv.RegionID) ReplicaState {
	if state, ok := m.seals.state(id); ok {
		return state
	}
	return ReplicaState{Region: id}
}

// Lookup returns the replica that route names, whatever its epoch and role. It returns an
// InvalidRouteError if the replica is not here, and metasrv.ErrWrongNode for another node's route.
// It returns metasrv.ErrNotReady for a route from a restore that metasrv has not announced.
func (m *Manager) Lookup(route *Route) (ReplicaState, error) {
	state, err := m.checkAddressee(context.Background(), route)
	if err != nil {
		return state, err
	}
	return state, m.checkReplica(state, route)
}

// checkReplica returns nil if state is the replica that route names, and can be used.
func (m *Manager) checkReplica(state ReplicaState, route *Route) error {
	switch {
	case state.ID == 0:
		return state.invalidRoute("the replica is not on this datanode")
	case uint64(state.ID) != route.GetReplicaId():
		return state.invalidRoute("the replica on this datanode is another one")
	case state.Damage == nil && m.region(state.Region).closed.Load():
		return ReplicaState{Region: state.Region}.invalidRoute("the replica on this datanode is closed")
	case state.Config.GetLineage() != nil:
		m.prioritizeIfAwaited(state, route.GetLeaderEpoch())
	}
	return state.Damage
}

// checkAddressee returns an error unless route is for this node, in this incarnation of its
// cluster. It also returns the local replica of the route's region.
func (m *Manager) checkAddressee(ctx context.Context, route *Route) (ReplicaState, error) {
	state := m.state(metasrv.RegionID(route.GetRegionId()))
	if err := cmp.Or(m.cfg.Self.Check(route.GetClusterId(), metasrv.NodeID(route.GetNodeId())), m.Ready()); err != nil {
		return state, err
	}
	return state, m.guard.Check(ctx, route, state.Epoch)
}

// CheckAddressee returns the error with which Lookup refuses a route for another node, cluster or
// incarnation. Use it for a request that needs no replica, such as a creation.
func (m *Manager) CheckAddressee(ctx context.Context, route *Route) error {
	_, err := m.checkAddressee(ctx, route)
	return err
}

// IncarnationStamp returns the Route.stamp for a request to another datanode. It may be nil.
// Follower.Progress sets it by itself.
func (m *Manager) IncarnationStamp() *metasrvpb.IncarnationStamp { return m.guard.Stamp() }

// leaderships returns the leaderships of all regions that this node leads, in random order.
func (m *Manager) leaderships() (all []*leadership) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, g := range m.regions {
		if l := g.leading.Load(); l != nil {
			all = append(all, l)
		}
	}
	return all
}
