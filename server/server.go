package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // accepts compressed requests. MaxRecvMsgSize limits their decompressed size
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/scheduler/autoadmin"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/failover"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/api/admin"
	"github.com/metasrv/metasrv/server/internal/api/nodes"
	"github.com/metasrv/metasrv/server/internal/duties"
	"github.com/metasrv/metasrv/server/internal/greptime"
	"github.com/metasrv/metasrv/server/internal/loadhistory"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/monitor"
	"github.com/metasrv/metasrv/server/internal/pipeline"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/watch"
	"github.com/metasrv/metasrv/server/internal/web"
)

const (
	// auditFlushTimeout limits how long a member that stops still delivers audit records.
	auditFlushTimeout = 3 * time.Second
	// leaderService is the service name in health checks that ask whether this member is the
	// metasrv leader.
	leaderService = "metasrv.leader"
	healthPeriod  = 100 * time.Millisecond
	readyPeriod   = 5 * time.Millisecond
)

// Server is a running member.
type Server struct {
	cfg       Config
	services  *services
	duties    *duties.Runner
	security  *access.TLS
	limiter   *admit.Limiter
	listeners *listeners
	dir       *dataDir
	pipeline  *pipeline.Pipeline
	grpc      *pipeline.Port
	http      *http.Server
	// pprof is nil if the profiler is off.
	pprof    *http.Server
	health   *health.Server
	registry *prometheus.Registry
	// synced measures how long the disk takes to sync the raft log.
	synced prometheus.Histogram
	// background runs the parts of the server. Its context failed ends when a part has failed or
	// the member stops.
	background *errgroup.Group
	failed     context.Context
	end        context.CancelFunc

	closeOnce sync.Once
	closeErr  error
}

// Start opens a member and serves it. It returns when the ports are open and the data is read. At
// that time there may be no metasrv leader yet. For a wrong option it returns a ConfigError. The
// caller must close the server.
func Start(cfg Config) (*Server, error) { return start(cfg, openNode) }

// nodeOpener opens the node of a server. The server's ports are open already.
type nodeOpener func(s *Server) (Node, error)

func start(cfg Config, open nodeOpener) (_ *Server, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, services: &services{member: member.New(cfg.NodeID, cfg.Logger)}}
	s.services.loads = loadhistory.New(s.services.member, cfg.MinFreeDisk)
	s.services.answers = respond.NewBudget(&s.services.conns)
	s.services.conns.Files = admit.OpenFileBudget()
	s.services.answers.Slow.OnClose = func(client netip.Addr) {
		cfg.Logger.Warn("closing the connection of a client that does not read its answers, because they take too much memory", "client", client)
	}
	s.services.flags = control.Flags{Beats: cfg.heartbeats(), RepairAfter: cfg.RepairAfter, LoadWindow: cfg.LoadWindow}
	s.services.beats = nodes.NewMetrics()
	s.services.turns = heartbeat.NewSlots(heartbeat.DefaultSlots())
	s.duties = &duties.Runner{Member: s.services.member, Flags: s.services.flags, Loads: s.services.loads, HeartbeatMetrics: &s.services.beats.Counters, FailoverMetrics: failover.NewMetrics(), BalancerMetrics: autoadmin.NewMetrics()}
	if s.duties.Platform, err = cfg.platform(); err != nil {
		return nil, err
	}
	if s.duties.Backups, err = cfg.schedule(s.services); err != nil {
		return nil, err
	}
	if s.security, err = cfg.openTLS(); err != nil {
		return nil, err
	}
	if cfg.Network, err = cfg.peerNetwork(cfg.Network); err != nil {
		return nil, err
	}
	s.cfg.Network = cfg.Network
	s.services.certificates = certificatesOf(s.security, cfg.Network)
	s.services.forwarder = greptime.New(s.services.member, greptime.Config{
		TLS: s.security, PeerCerts: s.services.certificates["peer"], Auth: cfg.Auth, HasClientCA: cfg.TLS.TrustedCA != "", DialOptions: cfg.tracedCalls(),
	})
	if peers, encrypts := cfg.Network.(*peernet.TLS); encrypts {
		peers.Members = s.peerAddrs
	}
	if s.services.gate, err = access.NewAuthorizer(s.services.member, cfg.Auth, cfg.BootstrapTokenFile, s.services.certificates["client"]); err != nil {
		return nil, wrong("bootstrap-token-file", "%v", err)
	}
	if s.dir, err = openDataDir(cfg.DataDir, cfg.NodeID); err != nil {
		return nil, err
	}
	if s.listeners, err = listen(&cfg); err != nil {
		return nil, errors.Join(err, s.dir.close())
	}
	auditLog, err := cfg.openAuditLog()
	if err != nil {
		return nil, errors.Join(err, s.listeners.close(), s.dir.close())
	}
	scheme := "http://"
	if s.security != nil {
		scheme = "https://"
	}
	if err := s.dir.publish(scheme + s.listeners.http.Addr().String()); err != nil {
		cfg.Logger.Warn("metasrv healthcheck can't find this member", "error", err)
	}
	ctx, end := context.WithCancel(context.Background())
	s.end = end
	s.background, s.failed = errgroup.WithContext(ctx)

	s.registry = newRegistry()
	s.services.debugged = &admin.DebugSources{LogLines: cfg.LogLines, Settings: cfg.Settings, Metrics: s.registry, DataDir: cfg.DataDir, Timeout: admin.DefaultDebugTimeout}
	s.services.auditor = &access.Auditor{}
	if cfg.Auth || auditLog != nil {
		s.services.auditor = access.StartAuditor(s.services.member, auditLog, s.services.certificates, s.registry)
	}
	s.services.monitor = monitor.New(s.services.member, monitor.Sources{
		Authorizer: s.services.gate, Conns: &s.services.conns, Backups: s.duties.Backups, Certificates: s.services.certificates, Settings: s.securitySettings,
	})
	s.duties.Authorizer, s.duties.Checks = s.services.gate, s.services.monitor
	s.synced = newSyncHistogram()
	s.http = web.NewServer(s.services.monitor.Liveness, s.services.monitor.Readiness, s.services.monitor.HealthHandler(), s.registry, s.services.protect)
	s.background.Go(func() error { return serving("HTTP", s.security.Serve(s.http, s.listeners.http)) })

	if s.listeners.pprof != nil {
		s.pprof = web.NewProfiler(s.services.protect)
		s.background.Go(func() error { return serving("pprof", s.security.ServeProfiler(s.pprof, s.listeners.pprof)) })
	}

	s.services.member.CheckRead = s.services.gate.CheckRead
	node, err := open(s)
	if err != nil {
		return nil, errors.Join(err, s.services.auditor.Close(0), s.closeEarly())
	}
	s.services.member.Open(node)
	s.serve()
	return s, nil
}

// serve starts the parts that need the node.
func (s *Server) serve() {
	s.services.hub = watch.NewHub(s.services.member)
	s.services.gate.Refresh()
	s.registry.MustRegister(s.synced, s.duties.FailoverMetrics, s.duties.BalancerMetrics, s.duties.Backups)
	s.services.beats.Register(s.registry)
	s.services.monitor.Register(s.registry)
	s.health = health.NewServer()
	s.health.SetServingStatus("", healthpb.HealthCheckResponse_NOT_SERVING)
	s.health.SetServingStatus(leaderService, healthpb.HealthCheckResponse_NOT_SERVING)
	s.services.member.AnnounceMembers()
	s.services.create()
	s.grpc = s.newGRPC()
	s.services.monitor.SetServing(true)
	s.background.Go(func() error {
		return serving("gRPC", s.grpc.Serve())
	})
	s.background.Go(func() error { return s.services.hub.Run(s.failed) })
	s.background.Go(func() error { return s.watchHealth(s.failed) })
	s.background.Go(func() error { return s.compareFlags(s.failed) })
	s.background.Go(func() error {
		if peers, encrypts := s.cfg.Network.(*peernet.TLS); encrypts {
			s.services.monitor.ProbePeers(s.failed, peers)
		}
		return nil
	})
	s.background.Go(func() error { return s.watchNode(s.failed) })
	s.background.Go(func() error { return s.services.loads.Follow(s.failed) })
	s.background.Go(func() error {
		dir := s.cfg.DataDir
		if _, ok := s.Node().(*raftfsm.Node); !ok { // simulated nodes have no disk
			dir = ""
		}
		s.services.loads.Persist(s.failed, dir)
		return nil
	})
}

func (s *Server) newGRPC() *pipeline.Port {
	s.limiter = admit.NewLimiter(admit.Limits(s.cfg.Limits), &s.services.conns, s.registry)
	wire := respond.NewCodec(s.services.turns, s.services.answers)
	s.pipeline = &pipeline.Pipeline{
		Member: s.services.member, Authorizer: s.services.gate, Auditor: s.services.auditor, Limiter: s.limiter, Budget: s.services.answers,
		Codec: wire, Metrics: pipeline.NewMetrics(s.registry), Protocols: []pipeline.Protocol{s.services.forwarder},
	}
	options := slices.Concat(s.security.GRPCOptions(), s.cfg.tracedRequests())
	return pipeline.NewPort(s.services.conns.Track(s.listeners.grpc), s.cfg.Limits.ConcurrentStreams, func(streams uint32) *grpc.Server {
		g := s.pipeline.NewServer(func(r grpc.ServiceRegistrar) {
			s.services.register(r)
			healthpb.RegisterHealthServer(r, s.health)
		}, append(slices.Clip(options), grpc.MaxConcurrentStreams(streams))...)
		greptime.RegisterReflection(g)
		return g
	})
}

// Done returns a channel that is closed when the member has failed. Close then returns the reason.
func (s *Server) Done() <-chan struct{} { return s.failed.Done() }

// GRPCAddr returns the address that serves clients.
func (s *Server) GRPCAddr() string { return s.listeners.grpc.Addr().String() }

// HTTPAddr returns the address of the HTTP endpoints.
func (s *Server) HTTPAddr() string { return s.listeners.http.Addr().String() }

// RaftAddr returns the address that serves other members.
func (s *Server) RaftAddr() string { return s.listeners.raft.Addr().String() }

// Node returns the replicated part of the member.
func (s *Server) Node() Node { return s.services.member.Node }

// Close stops the member in an orderly way. It hands the leadership over, and ends streams and
// waiting calls. It waits up to Config.ShutdownTimeout for other requests, then writes the state to
// disk and closes. If the member has failed, Close returns the reason. Further calls return the
// same error.
func (s *Server) Close() error {
	s.closeOnce.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

func (s *Server) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.ShutdownTimeout)
	defer cancel()
	s.services.monitor.SetServing(false)
	s.health.Shutdown()
	s.services.member.Shutdown().Run(metasrv.ErrNotReady.With("member %s is stopping", s.cfg.NodeID), s.handOver)
	s.drain(ctx)
	s.services.member.Wait()
	auditErr := s.services.auditor.Close(auditFlushTimeout)

	closing, done := context.WithTimeout(context.Background(), s.cfg.ShutdownTimeout)
	defer done()
	err := s.services.member.Close(closing)
	s.duties.Backups.Wait(backupsEnd)
	return errors.Join(err, auditErr, s.closeEarly())
}

// handOver hands the leadership over if this member has it. It takes at most half of
// ShutdownTimeout, and leaves the rest to the waiting calls.
func (s *Server) handOver() {
	if node, ok := s.services.member.Node.(interface{ Resign(context.Context) }); ok {
		ctx, cancel := context.WithTimeout(context.Background(), s.cfg.ShutdownTimeout/2)
		defer cancel()
		node.Resign(ctx)
	}
}

// drain waits for running requests, and ends them when ctx ends.
func (s *Server) drain(ctx context.Context) {
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		s.grpc.Stop(true)
	}()
	select {
	case <-drained:
	case <-ctx.Done():
		s.grpc.Stop(false)
		<-drained
	}
}

// closeEarly closes the parts that were opened before the node.
func (s *Server) closeEarly() error {
	s.end()
	httpErr := s.http.Close()
	if s.pprof != nil {
		httpErr = errors.Join(httpErr, s.pprof.Close())
	}
	err := s.background.Wait()
	return errors.Join(err, httpErr, s.services.forwarder.Close(), s.listeners.close(), s.dir.close())
}

// WaitReady waits until this member can serve clients, or names a metasrv leader. It can't know
// whether another metasrv leader is ready. It returns an error if the member fails or ctx ends.
func (s *Server) WaitReady(ctx context.Context) error {
	ticker := time.NewTicker(readyPeriod)
	defer ticker.Stop()
	for {
		if s.usable() {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.Done():
			return fmt.Errorf("member %s ended before it was ready", s.cfg.NodeID)
		case <-ticker.C:
		}
	}
}

// Wait serves until ctx ends or the member fails. Then it closes the member. The end of ctx is not
// an error.
func (s *Server) Wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		s.cfg.Logger.Info("stopping", "member", s.cfg.NodeID, "cause", context.Cause(ctx))
	case <-s.Done():
	}
	return s.Close()
}

// watchNode returns an error when the node fails, which stops the member.
func (s *Server) watchNode(ctx context.Context) error {
	select {
	case <-s.services.member.Done():
		return fmt.Errorf("member %s can't go on: %w", s.cfg.NodeID, s.services.member.Err())
	case <-ctx.Done():
		return nil
	}
}

// serving returns the error that ended a server, or nil if the server was stopped.
func serving(what string, err error) error {
	if err == nil || errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return fmt.Errorf("serve %s: %w", what, err)
}

// newRegistry returns a registry with the metrics of the process. It doesn't use Prometheus's
// global registry.
func newRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	// This metric shows how long goroutines wait for a processor. With long waits, raft misses its
	// timeouts.
	latencies := collectors.WithGoCollectorRuntimeMetrics(collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/sched/latencies:seconds$`)})
	r.MustRegister(collectors.NewGoCollector(latencies), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}
