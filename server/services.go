package server

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/api/admin"
	"github.com/metasrv/metasrv/server/internal/api/cluster"
	"github.com/metasrv/metasrv/server/internal/api/decisions"
	"github.com/metasrv/metasrv/server/internal/api/locks"
	"github.com/metasrv/metasrv/server/internal/api/nodes"
	"github.com/metasrv/metasrv/server/internal/api/store"
	"github.com/metasrv/metasrv/server/internal/api/tables"
	"github.com/metasrv/metasrv/server/internal/greptime"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// services holds a member's gRPC service implementations.
type services struct {
	hub *watch.Hub
	// heartbeatSlots limits how many heartbeats are decoded and handled at the same time.
	heartbeatSlots *heartbeat.Slots
	debug          *admin.DebugSources

	heartbeat *nodes.Service
	router    *tables.RouterService
	catalog   *tables.CatalogService
	store     *store.Service
	lock      *locks.LockService
	cluster   *cluster.Service
	scheduler *decisions.Service
	health    *health.Server
}

// newServices creates the gRPC services of s. The raft node must be open.
func newServices(s *Server) *services {
	m, cfg := s.member, &s.cfg
	hub, slots := watch.NewHub(m), heartbeat.NewSlots(heartbeat.DefaultSlots())
	checks := health.NewServer()
	checks.SetServingStatus("", healthpb.HealthCheckResponse_NOT_SERVING)
	checks.SetServingStatus(leaderHealthService, healthpb.HealthCheckResponse_NOT_SERVING)
	return &services{
		hub: hub, heartbeatSlots: slots, health: checks,
		debug: &admin.DebugSources{
			LogLines: cfg.LogLines, Settings: cfg.Settings, Metrics: s.registry, DataDir: cfg.DataDir, Timeout: admin.DefaultDebugTimeout,
		},
		heartbeat: nodes.New(m, slots, s.heartbeatMetrics),
		router:    tables.NewRouter(m, s.budget, hub),
		catalog:   tables.NewCatalog(m, s.budget, hub),
		store:     store.New(m, s.budget, hub),
		lock:      locks.NewLockService(locks.NewWaitQueues(m, hub, s.authorizer), s.budget),
		cluster:   cluster.New(m, s.budget, hub, s.monitor, s.loads.Store, cfg.schedulerFlags()),
		scheduler: decisions.New(m, s.budget),
	}
}

// registerServices registers all gRPC services with r. It runs again for each gRPC server that a
// reload of --max-concurrent-streams creates. Stateful services must therefore be created once, in
// newServices.
func (s *Server) registerServices(r grpc.ServiceRegistrar) {
	api := s.services
	metasrvpb.RegisterHeartbeatServer(r, api.heartbeat)
	metasrvpb.RegisterRouterServer(r, api.router)
	metasrvpb.RegisterCatalogServer(r, api.catalog)
	metasrvpb.RegisterTableBackupsServer(r, tables.NewBackups(api.router))
	metasrvpb.RegisterStoreServer(r, api.store)
	metasrvpb.RegisterLockServer(r, api.lock)
	metasrvpb.RegisterElectionServer(r, locks.NewElectionService(api.lock.WaitQueues))
	metasrvpb.RegisterClusterServer(r, api.cluster)
	metasrvpb.RegisterSchedulerServer(r, api.scheduler)
	metasrvpb.RegisterMaintenanceServer(r, admin.NewMaintenance(s.member, s.budget, api.debug, s.memberSetup))
	metasrvpb.RegisterAuthServer(r, admin.NewAuth(s.member, s.budget, s.cfg.Auth))
	metasrvpb.RegisterAuditServer(r, admin.NewAudit(s.member, s.budget))
	healthpb.RegisterHealthServer(r, api.health)
	s.greptime.Register(r, greptime.Services{
		Heartbeat: api.heartbeat.WithGreptimeHandshake(), Router: api.router, Catalog: api.catalog, Lock: api.lock, Store: api.store, Budget: s.budget,
	})
}
