package server

import (
	"net/http"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/heartbeat"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/api/admin"
	"github.com/metasrv/metasrv/server/internal/api/cluster"
	"github.com/metasrv/metasrv/server/internal/api/decisions"
	"github.com/metasrv/metasrv/server/internal/api/locks"
	"github.com/metasrv/metasrv/server/internal/api/nodes"
	"github.com/metasrv/metasrv/server/internal/api/store"
	"github.com/metasrv/metasrv/server/internal/api/tables"
	"github.com/metasrv/metasrv/server/internal/greptime"
	"github.com/metasrv/metasrv/server/internal/loadhistory"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/monitor"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// services has the data that the gRPC services of a member share.
type services struct {
	maintenance *admin.MaintenanceService
	audit       *admin.AuditService
	auth        *admin.AuthService
	scheduler   *decisions.Service
	cluster     *cluster.Service
	heartbeat   *nodes.Service
	election    *locks.ElectionService
	lock        *locks.LockService
	router      *tables.RouterService
	catalog     *tables.CatalogService
	store       *store.Service
	monitor     *monitor.Monitor
	member      *member.Member
	flags       control.Flags
	loads       *loadhistory.Keeper
	// beats has the metrics of heartbeats and leases.
	beats *nodes.Metrics
	// turns limits how many heartbeats are handled at the same time.
	turns *heartbeat.Slots
	// hub distributes the changes of the state to watches.
	hub *watch.Hub
	// answers limits the memory for responses with many entries.
	answers *respond.Budget
	conns   admit.ConnTracker
	// gate checks the callers.
	gate    *access.Authorizer
	auditor *access.Auditor
	// debugged is for Maintenance.Debug.
	debugged *admin.DebugSources
	// certificates has the certificates of this member, by the port that uses them.
	certificates map[string]*certs.Store
	// forwarder forwards requests of early clients to the metasrv leader.
	forwarder *greptime.Protocol
}

// register registers all services. Some have a second name in the early public protocol.
func (s *services) register(r grpc.ServiceRegistrar) {
	metasrvpb.RegisterHeartbeatServer(r, s.heartbeat)
	metasrvpb.RegisterRouterServer(r, s.router)
	metasrvpb.RegisterCatalogServer(r, s.catalog)
	metasrvpb.RegisterStoreServer(r, s.store)
	metasrvpb.RegisterLockServer(r, s.lock)
	metasrvpb.RegisterElectionServer(r, s.election)
	metasrvpb.RegisterClusterServer(r, s.cluster)
	metasrvpb.RegisterMaintenanceServer(r, s.maintenance)
	metasrvpb.RegisterSchedulerServer(r, s.scheduler)
	metasrvpb.RegisterAuthServer(r, s.auth)
	metasrvpb.RegisterAuditServer(r, s.audit)
	s.forwarder.Register(r, greptime.Services{
		Heartbeat: s.heartbeat.WithHandshake(), Router: s.router, Catalog: s.catalog, Lock: s.lock, Store: s.store, Budget: s.answers,
	})
}

// protect wraps an HTTP handler with authorization and audit.
func (s *services) protect(method string, next http.Handler) http.Handler {
	return access.Protect(s.gate, s.auditor, method, next)
}

// answerPeer answers the requests of other members that are not about raft.
func (s *services) answerPeer(request *peerpb.Request) *peerpb.Response {
	if loads := request.GetLoads(); loads != nil {
		return &peerpb.Response{Loads: s.loads.Store.Answer(loads)}
	}
	if r := request.GetAudit(); r != nil {
		return access.StoreForPeer(s.member, r.GetRecord())
	}
	return nil
}

// create creates the gRPC services. The member must be open.
func (s *services) create() {
	s.store = store.New(s.member, s.answers, s.hub)
	s.catalog = tables.NewCatalog(s.member, s.answers, s.hub)
	s.router = tables.NewRouter(s.member, s.answers, s.hub)
	shared := locks.NewClaims(s.member, s.hub, s.gate)
	s.lock = locks.NewLock(shared, s.answers)
	s.election = locks.NewElection(shared)
	s.heartbeat = nodes.New(s.member, s.turns, s.beats)
	s.cluster = cluster.New(s.member, s.answers, s.hub, s.monitor, s.loads.Store, s.flags)
	s.scheduler = decisions.New(s.member, s.answers)
	s.auth = admin.NewAuth(s.member, s.answers, s.gate.Enabled())
	s.audit = admin.NewAudit(s.member, s.answers)
	s.maintenance = admin.NewMaintenance(s.member, s.answers, s.debugged)
}
