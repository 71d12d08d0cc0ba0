package server

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/audit/trail"
	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/creation"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/reach"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// services has the data that the gRPC services of a member share.
type services struct {
	node     Node
	memberID string
	started  time.Time
	// readiness returns the checks for /readyz.
	readiness func() []check
	log       *slog.Logger
	flags     control.Flags
	// term has the data of this member's term as metasrv leader. It is nil on other members.
	term atomic.Pointer[term]
	// past has the loads that this member knows.
	past *history.Store
	// pastFile has past in the data folder.
	pastFile loadsFile
	// stop ends the waiting calls when the member stops.
	stop *orderlyStop
	// helpers has the goroutines that read or write streams, or withdraw claims. They end with
	// their streams, or when the member stops.
	helpers sync.WaitGroup
	// resumed has the last claimWait of each resumable claim, by its holder.
	resumed sync.Map
	// resumeTime is how long the claim of an ended request keeps its place. Tests change it.
	resumeTime time.Duration
	// beats has the metrics of heartbeats and leases.
	beats heartbeatMetrics
	// turns limits how many heartbeats are handled at the same time.
	turns *heartbeat.Slots
	// hub distributes the changes of the state to watches.
	hub *hub
	// routeWatches and catalogWatches have the data that watches of the same kind share.
	routeWatches   shared[routeChange]
	catalogWatches shared[*metasrvpb.CatalogEvent]
	// placed counts the replicas on each node.
	placed *observed.Counter
	// placer chooses the nodes of new tables.
	placer *creation.Placer
	// routes caches the encoded routes of tables.
	routes *router.Encoder
	// answers limits the memory for responses with many entries.
	answers *respond.Budget
	conns   admit.ConnTracker
	// surveys limits the calls that look at the whole cluster.
	surveys admit.ScanLimiter
	// gate checks the callers.
	gate *gate
	// settings returns the present security settings of this member.
	settings func() *metasrvpb.SecuritySettings
	// trail records who has called what. It is nil without --auth and --audit-log.
	trail *trail.Trail
	// debugged is for Maintenance.Debug.
	debugged *debugged
	// backups saves backups while this member leads.
	backups *backup.Schedule
	// certificates has the certificates of this member, by the port that uses them.
	certificates map[string]*certs.Store
	// failedProbes is the latest result of probePeers, or nil.
	failedProbes atomic.Pointer[[]raftfsm.TLSFailure]
	// visitors has the nodes that reach this member.
	visitors reach.Tracker
	// announcer tells clients of changes of the members.
	announcer announcer
	// forwarder forwards requests of early clients to the metasrv leader.
	forwarder forwarder
	// blankRoutes is a pool of reusable RouteRecords.
	blankRoutes sync.Pool
	// cluster is the id of the cluster, or 0 until it is known. It never changes.
	cluster atomic.Uint64
	// incarnation is the present incarnation of the cluster. It is set before cluster.
	incarnation atomic.Uint64
	// generation is the number of earlier incarnations of the cluster. It is set before cluster.
	generation atomic.Uint64
	// restoredAt is the wall time at which the incarnation began, or 0. It is set before cluster.
	restoredAt atomic.Uint64
}

// clusterID returns the id of the cluster, or 0 if this member doesn't know it yet.
func (s *services) clusterID() uint64 {
	if id := s.cluster.Load(); id != 0 {
		return id
	}
	status := s.node.Status()
	s.incarnation.Store(status.Incarnation)
	s.generation.Store(status.Generation)
	s.restoredAt.Store(status.RestoredAtMs)
	s.cluster.Store(status.ClusterID)
	return status.ClusterID
}

// register registers all services. Some have a second name in the early public protocol.
func (s *services) register(r grpc.ServiceRegistrar) {
	metasrvpb.RegisterHeartbeatServer(r, heartbeatService{services: s})
	metasrvpb.RegisterRouterServer(r, routerService{services: s})
	metasrvpb.RegisterCatalogServer(r, catalogService{services: s})
	metasrvpb.RegisterStoreServer(r, storeService{services: s})
	metasrvpb.RegisterLockServer(r, lockService{services: s})
	metasrvpb.RegisterElectionServer(r, electionService{services: s})
	metasrvpb.RegisterClusterServer(r, clusterService{services: s})
	metasrvpb.RegisterMaintenanceServer(r, maintenanceService{services: s})
	metasrvpb.RegisterSchedulerServer(r, schedulerService{services: s})
	metasrvpb.RegisterAuthServer(r, authService{services: s})
	metasrvpb.RegisterAuditServer(r, auditService{services: s})
	registerEarly(r, s)
}

// execute executes a command for a client, decodes its result into result, and returns the response
// header.
func (s *services) execute(
	ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message,
) (*metasrvpb.ResponseHeader, error) {
	r, err := s.propose(ctx, h, kind, command)
	if err != nil {
		return nil, err
	}
	if err := r.Decode(result); err != nil {
		return nil, metasrv.ErrInternal.With("result of %s: %v", kind, err)
	}
	return &metasrvpb.ResponseHeader{Revision: r.Revision}, nil
}

// propose executes a command for a client.
func (s *services) propose(
	ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command proto.Message,
) (state.Result, error) {
	id, err := commandID(h)
	if err != nil {
		return state.Result{}, err
	}
	return s.node.Propose(ctx, state.Proposal{Kind: kind, Payload: command, ID: id})
}

// firstResult handles a request that was refused before the log. If the request is a retry of an
// executed request, it fills result with the first result. Otherwise it returns refusal.
func (s *services) firstResult(ctx context.Context, h *metasrvpb.RequestHeader, refusal error, result proto.Message) (*metasrvpb.ResponseHeader, error) {
	id, err := commandID(h)
	if err != nil || id == nil {
		return nil, refusal
	}
	view, err := s.node.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	first, err := machine.Remembered(view, id)
	switch {
	case err != nil:
		return nil, err
	case first == nil:
		return nil, refusal
	}
	r, err := machine.ResultOf(first)
	if err != nil {
		return nil, err
	}
	if err := r.Decode(result); err != nil {
		return nil, metasrv.ErrInternal.With("remembered result: %v", err)
	}
	return &metasrvpb.ResponseHeader{Revision: r.Revision}, nil
}

// wallTime returns the wall-clock time in milliseconds. Commands carry it only for display.
func wallTime() int64 { return time.Now().UnixMilli() }
