package datanode

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Version is the number of the first release.
//
// Deprecated: A node reports its release in NodeInfo.Version.
const Version = "0.1.0"

const (
	// maxWriteBytes is the largest write that a datanode accepts, in bytes.
	maxWriteBytes = 64 << 20
	// maxMessageBytes is the largest gRPC message that a datanode accepts, in bytes. It leaves
	// space for the other fields around the largest write. Responses have no limit, because
	// releases up to 0.4.0 have merged rows of any size.
	maxMessageBytes = maxWriteBytes + 2<<20
)

// keepaliveTime is how long a connection may be silent before a keepalive ping is sent. If there is
// no response within half of that time, the connection is closed.
const keepaliveTime = 10 * time.Second

// dropTimeout is how long replacing a replica waits for in-flight requests on it.
const dropTimeout = 5 * time.Second

// Registration is the subset of client.HeartbeatTask that Service uses.
type Registration interface {
	// Incarnation returns the number that metasrv assigned to this process at registration, or 0
	// before that.
	Incarnation() uint64
	// Beat requests an immediate heartbeat.
	Beat()
	// ChangeInSync asks metasrv to change the in-sync set of a region that the node leads.
	ChangeInSync(change *metasrvpb.InSyncChange)
}

// Service is the gRPC service of a datanode.
type Service struct {
	tsdbpb.UnimplementedDatanodeServer

	node         metasrv.NodeID
	store        *store.Store
	logger       *slog.Logger
	registration Registration
	keeper       *client.RegionKeeper
	journal      *journal
	manager      *kit.Manager
	tableLimiter *client.TableLimiter
	// expiryError is the value of NodeStat.expiry_error, or nil.
	expiryError atomic.Pointer[string]
	// startLoops makes Open repeatable.
	startLoops sync.Once
	// ctx is cancelled by Close to stop the background goroutines, which wg tracks.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup
	// copySlots limits how many copies of replicas are sent at the same time.
	copySlots chan struct{}
	// learnerCopySlots limits concurrent copies to learners. It is separate from copySlots, so that
	// these rate-limited copies don't block copies to followers.
	learnerCopySlots chan struct{}
	limiter          *client.CopyLimiter
	// copyTimeout is how long a follower may take to accept one chunk of a replica copy.
	copyTimeout time.Duration

	mu      sync.Mutex
	closed  bool
	regions map[*store.Replica]*region

	peers *conns.Pool
	// security is nil if connections are plaintext.
	security *security.Node
}

// ServiceConfig holds the dependencies of a Service.
type ServiceConfig struct {
	Node metasrv.NodeID
	// Store holds the replicas. The caller must close it after closing the Service.
	Store        *store.Store
	Registration Registration
	// Keeper tracks the node's write leases.
	Keeper *client.RegionKeeper
	Logger *slog.Logger
	// Journal is the path of the write journal; see Config.Journal. Empty disables it.
	Journal string
	// Security encrypts connections to other datanodes. The default is plaintext.
	Security *security.Node
	// Network connects to other datanodes. The default is TCP.
	Network Network
	// CopyLimiter rate-limits the initial data transfer to learners. The default is no limit.
	CopyLimiter *client.CopyLimiter
	// TableLimiter enforces the limits of tables. The default is no limit.
	TableLimiter *client.TableLimiter
	// Client, if not nil, is used to notify metasrv when the wrong node answers at a datanode's
	// address.
	Client *client.Client
}

// NewService returns a service for the replicas of a store.
func NewService(c ServiceConfig) (*Service, error) {
	j, err := openJournal(c.Journal)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	s := &Service{
		node: c.Node, store: c.Store, logger: c.Logger, registration: c.Registration, keeper: c.Keeper, journal: j, security: c.Security,
		ctx: ctx, stop: stop, copySlots: make(chan struct{}, maxConcurrentCopies), copyTimeout: defaultCopyTimeout, tableLimiter: c.TableLimiter,
		learnerCopySlots: make(chan struct{}, maxConcurrentCopies), limiter: c.CopyLimiter, regions: map[*store.Replica]*region{},
	}
	s.peers = s.newPeerPool(c)
	s.manager = kit.NewManager(kit.ManagerConfig{
		Self: client.Addressee{Cluster: c.Store.ClusterID, Node: c.Node}, Store: kitStore{c.Store.Folder(), s},
		Heartbeats: c.Registration, Leases: c.Keeper, Pinger: s.peers, Seals: c.Store.Folder(), Logger: c.Logger,
	})
	return s, nil
}

// Open starts serving the replicas. Call it only after verifying that the store's cluster id
// matches metasrv's, because another cluster uses the same ids for different data. Before Open,
// requests fail with UNAVAILABLE.
//
// Former region leaders resume leading. They accept writes once metasrv grants a lease for their
// persisted epoch and configuration.
func (s *Service) Open() {
	s.manager.Start()
	s.startLoops.Do(func() {
		s.spawn(s.refreshSizesLoop)
		s.spawn(s.refreshRowCountsLoop)
		s.spawn(s.sweepLoop)
	})
}

// Instruct executes an instruction from metasrv. See kit.Manager.Instruct.
func (s *Service) Instruct(ctx context.Context, instruction *metasrvpb.Instruction) error {
	if err := s.manager.Instruct(ctx, instruction); err != nil || instruction.GetFlushRegion() == nil {
		return err
	}
	r, err := s.store.Replica(metasrv.RegionID(instruction.GetFlushRegion().GetRegionId()))
	if err != nil {
		return err
	}
	return r.Flush(ctx)
}

// Close stops replication, which fails in-flight writes, and closes the connections to other
// datanodes.
func (s *Service) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.stop()
	s.manager.Close()
	s.wg.Wait()
	return errors.Join(s.journal.close(), s.peers.Close())
}

// CreateRegion creates an empty replica and reports it to metasrv at once.
func (s *Service) CreateRegion(
	ctx context.Context, request *tsdbpb.CreateRegionRequest,
) (*tsdbpb.CreateRegionResponse, error) {
	// Read the incarnation before creating the replica, so that the response can't attribute the
	// replica to a later registration of this node.
	incarnation := s.registration.Incarnation()
	if incarnation == 0 {
		return nil, toStatus(metasrv.ErrNotReady.With("node %s is not registered with metasrv yet", s.node))
	}
	if err := s.manager.CheckAddressee(ctx, kitRoute(request.GetRoute())); err != nil {
		return nil, toStatus(err)
	}
	if request.GetRole() == learnerRole {
		return nil, toStatus(metasrv.InvalidArgument("role", "learners are made by metasrv only"))
	}
	r, err := s.store.Create(ctx, request)
	if err != nil {
		return nil, toStatus(err)
	}
	s.manager.Refresh(r.Region()) // writes wait for a lease, which metasrv grants after the table is committed
	s.logger.Info("region created", "region_id", r.Region(), "replica_id", r.ID(), "role", request.GetRole())
	return &tsdbpb.CreateRegionResponse{Incarnation: incarnation}, nil
}

// DropRegion deletes a replica.
func (s *Service) DropRegion(
	ctx context.Context, request *tsdbpb.DropRegionRequest,
) (*tsdbpb.DropRegionResponse, error) {
	id := metasrv.RegionID(request.GetRegionId())
	r, _ := s.store.Replica(id) // nil if there is none
	err := s.manager.Instruct(ctx, &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DropRegion{DropRegion: &metasrvpb.DropRegion{
		RegionId: uint64(id), ReplicaId: request.GetReplicaId(), LeaderEpoch: request.GetLeaderEpoch(), ConfVersion: math.MaxUint64, Reason: "asked by a client",
	}}})
	if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrStaleEpoch) {
		err = invalidRouteError(id, r, err.Error())
	}
	if err != nil {
		return nil, toStatus(err)
	}
	s.registration.Beat()
	return &tsdbpb.DropRegionResponse{Existed: r != nil}, nil
}

// replicaForRoute returns the local replica addressed by route. It returns INVALID_ROUTE if the
// replica id or leader epoch differs, or if the route version is stale.
func (s *Service) replicaForRoute(route *tsdbpb.Route) (*store.Replica, error) {
	r, err := s.lookUpReplica(route)
	if err != nil {
		return nil, err
	}
	if route.GetLeaderEpoch() != r.State().LeaderEpoch {
		return nil, invalidRouteError(r.Region(), r, "the replica is at another leader_epoch")
	}
	if v := route.GetRouteVersion(); v != 0 && v < r.Definition().GetRoute().GetRouteVersion() {
		return nil, invalidRouteError(r.Region(), r, "the route_version is older than the replica")
	}
	return r, nil
}

// lookUpReplica returns the local replica addressed by route, without checking the leader epoch or
// route version.
func (s *Service) lookUpReplica(route *tsdbpb.Route) (*store.Replica, error) {
	state, err := s.manager.Lookup(kitRoute(route))
	r, _ := s.store.Replica(state.Region) // nil if there is none
	if err == nil && (r == nil || r.ID() != state.ID) {
		err = invalidRouteError(state.Region, nil, "the replica is not on this datanode")
	}
	return r, withRouteVersion(err, r)
}

// invalidRouteError returns an INVALID_ROUTE error. If r is not nil, the error includes r's id,
// epoch and versions.
func invalidRouteError(id metasrv.RegionID, r *store.Replica, message string) error {
	e := &routing.InvalidRouteError{Message: message, Region: id}
	if r != nil {
		e.Replica = r.ID()
		e.LeaderEpoch = r.State().LeaderEpoch
		e.ConfVersion = r.State().ConfVersion
		e.RouteVersion = r.Definition().GetRoute().GetRouteVersion()
	}
	return e
}

// region returns the in-memory state of r, creating it if needed. The state is retained only while
// r is in the store.
func (s *Service) region(r *store.Replica) *region {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.regions[r]; g != nil {
		return g
	}
	g := &region{service: s, replica: r, senders: map[*kit.Follower]*sender{}}
	if current, err := s.store.Replica(r.Region()); err == nil && current == r {
		s.regions[r] = g
	}
	return g
}

func (s *Service) removeRegionState(r *store.Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.regions, r)
}
