package shared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"
	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/internal/handover"
	"github.com/metasrv/metasrv/client/datanode/internal/incarnation"
	"github.com/metasrv/metasrv/client/resources"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxOpens and maxPurges limit the concurrent calls of Engine.Open and Engine.Purge.
const maxOpens, maxPurges = 64, 4

// Node is a datanode whose regions, of type R, are in a shared store. It needs no disk. It is safe
// for concurrent use.
type Node[R any] struct {
	cfg        Config
	engine     Engine[R]
	store      storeIdentity
	client     *client.Client
	heartbeats *client.HeartbeatTask
	guard      *incarnation.Guard
	limiter    *client.TableLimiter
	meter      *resources.Meter
	stopProbe  func()
	// catalog is nil without a Store.
	catalog *catalog
	health  health

	openSlots, purgeSlots *semaphore.Weighted
	serving               sync.Once
	// running counts the goroutines of the openings.
	running sync.WaitGroup

	// stopping is true from the beginning of the handover on.
	stopping atomic.Bool

	mu sync.RWMutex
	// regions has the last opening of each region. A failed one stays until it is replaced or
	// dropped, so that its epoch is not opened again.
	regions map[metasrv.RegionID]*opening[R]
	stopped bool
}

// Run runs a Node until ctx is done. It is for engines that serve no requests.
func Run[R any](ctx context.Context, cfg Config, engine Engine[R]) error {
	n, err := NewNode(ctx, cfg, engine)
	if err != nil {
		return err
	}
	return errors.Join(n.Run(ctx), n.Close())
}

// NewNode tests the store, and returns a Node that the caller must close. It returns
// ErrUnsafeStore or ErrCopiedStore for a store that it refuses. ctx limits only the start.
//
// With Startup.AutoID, NewNode waits for an id from metasrv. If Startup is Unattended, it also
// waits for an unreachable store.
func NewNode[R any](ctx context.Context, cfg Config, engine Engine[R]) (*Node[R], error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if _, creates := engine.(Creator); creates && cfg.Shards > 0 {
		return nil, metasrv.InvalidArgument("Shards", "must be 0, because the engine is a Creator")
	}
	cfg.Dir = ""
	stopProbe, err := cfg.Prepare(ctx)
	if err != nil {
		return nil, err
	}
	logger := cmp.Or(cfg.Logger, slog.Default())
	cfg.Metasrv.Logger, cfg.Logger = cmp.Or(cfg.Metasrv.Logger, logger), logger.With("node_id", cfg.ID)
	cfg.Units, cfg.Keeper = cmp.Or(cfg.Units, &client.UnitCounter{}), cmp.Or(cfg.Keeper, client.NewRegionKeeper())
	n := &Node[R]{
		cfg: cfg, engine: engine, store: storeIdentity{id: ServiceStoreID(cfg.Service)}, limiter: cfg.Units.EnforceLimits(), meter: resources.NewMeter(),
		stopProbe: stopProbe, regions: map[metasrv.RegionID]*opening[R]{},
		openSlots: semaphore.NewWeighted(maxOpens), purgeSlots: semaphore.NewWeighted(maxPurges),
	}
	if cfg.Store != nil {
		n.catalog = &catalog{store: WithRetries(cfg.Store), cluster: n.clusterID}
		n.store, err = joinStore(ctx, cfg.Store, cfg.Startup.Unattended(), cfg.Logger)
	}
	if err == nil {
		n.client, err = client.New(cfg.Metasrv)
	}
	if err != nil {
		stopProbe()
		return nil, err
	}
	cfg.Logger.Info("node uses a shared store", "store_id", n.store.id, "location", cfg.storeLocation())
	n.health.noteRequest()
	n.heartbeats = client.NewHeartbeatTask(n.client, n.heartbeatConfig())
	n.guard = incarnation.NewGuard(n.heartbeats, cfg.Logger)
	return n, nil
}

func (n *Node[R]) heartbeatConfig() client.HeartbeatConfig {
	return client.HeartbeatConfig{
		Peer: &metasrvpb.Peer{Id: uint64(n.cfg.ID), Addr: n.cfg.Addr}, AwaitOwnCluster: n.cfg.AwaitOwnCluster, RehearsalStore: n.store.rehearsal,
		NodeInfo: &metasrvpb.NodeInfo{
			Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, Version: n.cfg.Version, Labels: n.cfg.Labels,
			Capacity: cmp.Or(n.cfg.Capacity, n.meter.Capacity()), SharedStoreId: n.store.id, SharedStoreLocation: n.cfg.storeLocation(),
			Abilities: n.abilities(),
			Build:     n.cfg.Build, DataVersions: n.cfg.DataVersions.Proto(),
			// Each process is new storage, so that it inherits no epoch.
			StorageUuid: uuid.NewString(),
		},
		Interval: n.cfg.Interval, Units: n.cfg.Units, Keeper: n.cfg.Keeper,
		Collect: n.collect, Describe: n.describe, OnInstruction: n.instruct, OnStoreTask: n.runStoreTask,
		OnRegistered: func(uint64) {
			if n.cfg.OnServing != nil && n.clusterID() != 0 {
				n.serving.Do(n.cfg.OnServing)
			}
		},
	}
}

func (n *Node[R]) abilities() []metasrvpb.Ability {
	abilities := []metasrvpb.Ability{metasrvpb.Ability_ABILITY_SHARED_STORAGE, metasrvpb.Ability_ABILITY_REDEFINE}
	if _, ok := n.engine.(Preloader); ok {
		abilities = append(abilities, metasrvpb.Ability_ABILITY_PRELOAD)
	}
	return metasrvpb.AbilitiesOf(abilities...).List()
}

// Run connects the node with metasrv. When ctx is done, it hands the node's regions over, and
// returns nil. Keep serving requests until then. After an error, the process should end. Run closes
// all regions before it returns, and may be called only once.
func (n *Node[R]) Run(ctx context.Context) error {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	var shardsErr error
	var background sync.WaitGroup
	background.Go(func() { n.health.watchPeers(running, n.heartbeats, n.cfg.Pinger) })
	if n.cfg.Store != nil {
		background.Go(func() { n.health.watchStore(running, n.cfg.Store, n.store.id, n.cfg.Logger) })
	}
	if n.cfg.Shards > 0 {
		background.Go(func() {
			if shardsErr = n.keepShards(running); shardsErr != nil {
				stop()
			}
		})
	}
	background.Go(func() {
		n.cfg.Probe.AwaitCatchUp(running, n.client, func() *metasrvpb.CheckCatchUpRequest {
			return &metasrvpb.CheckCatchUpRequest{NodeId: uint64(n.cfg.ID), Incarnation: new(n.heartbeats.Incarnation())}
		})
	})
	background.Go(func() {
		select {
		case <-running.Done():
		case <-ctx.Done():
			n.stopping.Store(true)
			handover.Run(running, n.heartbeats, handover.Timeout(n.cfg.StopTimeout, n.cfg.Probe != nil, n.Regions()), n.cfg.Logger)
			stop()
		}
	})
	err := n.heartbeats.Run(running)
	stop()
	background.Wait()
	n.closeRegions()
	if err != nil {
		return fmt.Errorf("heartbeats: %w", err)
	}
	return shardsErr
}

func (n *Node[R]) closeRegions() {
	n.mu.Lock()
	n.stopped = true
	for _, o := range n.regions {
		o.end(errStopping)
	}
	n.mu.Unlock()
	n.running.Wait()
}

// Close releases the node's connections and its probe address. Call it after Run.
func (n *Node[R]) Close() error {
	defer n.stopProbe()
	return n.client.Close()
}

// Self identifies the node and its cluster.
func (n *Node[R]) Self() client.Addressee {
	return client.Addressee{Cluster: n.clusterID, Node: n.cfg.ID}
}

// Client returns the node's client of metasrv.
func (n *Node[R]) Client() *client.Client { return n.client }

// DataVersion returns the data version with which the node may log writes.
func (n *Node[R]) DataVersion() uint32 { return n.heartbeats.DataVersion() }

// Regions returns the number of regions that the node owns.
func (n *Node[R]) Regions() int { return n.cfg.Keeper.Stats().Led }

// StoreID returns the id of the node's store, for CreateRequest.shared_store_id.
func (n *Node[R]) StoreID() uint64 { return n.store.id }

func (n *Node[R]) clusterID() uint64 { return n.heartbeats.ClusterID() }

// checkRegistered returns metasrv.ErrNotReady until the node knows its cluster, whose id is part of
// all keys.
func (n *Node[R]) checkRegistered() error {
	if n.clusterID() == 0 {
		return metasrv.ErrNotReady.With("node %s has not registered yet", n.cfg.ID)
	}
	return nil
}

// lookup returns the last opening of a region, or nil.
func (n *Node[R]) lookup(region metasrv.RegionID) *opening[R] {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.regions[region]
}
