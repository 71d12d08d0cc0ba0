package server

import (
	"context"
	"net/http"
	"net/netip"
	"regexp"
	"runtime"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/console"
	"github.com/metasrv/metasrv/internal/heap"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/scheduler/autoadmin"
	"github.com/metasrv/metasrv/scheduler/failover"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/api/nodes"
	"github.com/metasrv/metasrv/server/internal/duties"
	"github.com/metasrv/metasrv/server/internal/gateway"
	"github.com/metasrv/metasrv/server/internal/greptime"
	"github.com/metasrv/metasrv/server/internal/loadhistory"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/monitor"
	"github.com/metasrv/metasrv/server/internal/pipeline"
	"github.com/metasrv/metasrv/server/internal/relay"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/web"
)

// newServer creates the components that don't depend on the raft node. It reads the files
// referenced by cfg, but starts nothing.
func newServer(cfg Config) (*Server, error) {
	m := member.New(cfg.NodeID, cfg.Logger)
	s := &Server{
		cfg: cfg, member: m, registry: newRegistry(), auditor: access.NewReasonLogger(m.Log()), heartbeatMetrics: nodes.NewMetrics(),
		conns: &admit.ConnTracker{Files: admit.ProcessFDBudget()}, loads: loadhistory.New(m, cfg.MinFreeDisk),
		cpu: admit.NewCPULimiter(runtime.GOMAXPROCS(0)), tickets: relay.NewTickets(m),
	}
	s.budget = respond.NewMemoryBudget(s.conns)
	s.budget.Slow.OnClose = func(client netip.Addr) {
		cfg.Logger.Warn("closing the connection of a client that does not read its responses, because they take too much memory", "client", client)
	}
	platform, err := cfg.newPlatformClient()
	if err != nil {
		return nil, err
	}
	backups, err := cfg.backupSchedule(m)
	if err != nil {
		return nil, err
	}

	if s.tls, err = cfg.loadClientPortTLS(); err != nil {
		return nil, err
	}
	if s.cfg.Network, err = cfg.peerNetwork(cfg.Network); err != nil {
		return nil, err
	}
	if peers, encrypts := s.cfg.Network.(*peernet.TLS); encrypts {
		peers.SetMemberAddrs(s.peerAddrs)
	}
	certificates := certStoresByPort(s.tls, s.cfg.Network)
	if s.authorizer, err = access.NewAuthorizer(m, cfg.Auth, cfg.BootstrapTokenFile, certificates["client"]); err != nil {
		return nil, flagError("bootstrap-token-file", "%v", err)
	}
	m.CheckRead = s.authorizer.CheckAuthRequirementAt

	s.leader = relay.NewLeader(m, relay.Config{
		TLS: s.tls, PeerCerts: certificates["peer"], HasClientCA: cfg.TLS.TrustedCA != "", Dial: cfg.DialMember, DialOptions: cfg.clientTracingOptions(),
	})
	s.monitor = monitor.New(m, monitor.Sources{
		Authorizer: s.authorizer, Conns: s.conns, Backups: backups, Certificates: certificates, Settings: s.securitySettings,
		CheckForwarding: s.leader.CheckConn, MemoryLimit: heap.UsableBytes, AdmitsMembers: cfg.InitialClusterState == raftfsm.ClusterAuto,
		RebuildsAtStart: cfg.RestoreFrom == restoreFromDatanodes && !cfg.runsInChart(), SharedFlags: cfg.sharedFlags(backups),
		ExpectedMembers: cfg.Autopilot.ExpectedMembers,
	})
	s.duties = &duties.LeaderLoopRunner{
		Member: m, Authorizer: s.authorizer, Checks: s.monitor, Flags: cfg.schedulerFlags(), Loads: s.loads, Backups: backups, Platform: platform,
		HeartbeatMetrics: &s.heartbeatMetrics.Counters, FailoverMetrics: failover.NewMetrics(), BalancerMetrics: autoadmin.NewMetrics(),
		Throttle: s.conns,
	}
	s.greptime, s.relay = greptime.New(m, s.leader, cfg.Auth), relay.NewConn(m, s.leader, s.tickets)
	s.syncDuration = newSyncHistogram()
	s.registry.MustRegister(newBuildInfo(cfg.Version))
	return s, nil
}

// serveHTTP starts the HTTP server and, if configured, the pprof server.
func (s *Server) serveHTTP() {
	scheme := "http://"
	if s.tls != nil {
		scheme = "https://"
	}
	if err := s.dir.recordHTTPURL(scheme + s.HTTPAddr()); err != nil {
		s.cfg.Logger.Warn("metasrv healthcheck can't find this member", "error", err)
	}
	guard := func(method string, next http.Handler) http.Handler {
		return access.AuthorizeHTTP(s.authorizer, s.auditor, method, next)
	}
	gate := web.Gate{
		Addrs:        []string{s.cfg.HTTPAddr, s.cfg.GRPCAddr, s.cfg.RaftAddr, s.cfg.AdvertiseGRPCAddr, s.cfg.AdvertiseRaftAddr},
		AllowedHosts: s.cfg.HTTPAllowedHosts, TLS: s.tls, AllowRemote: s.cfg.Auth || s.cfg.HTTPAllowUnauthenticated,
		Upgraded: s.dir.predatesConsole,
	}
	handler := web.NewProbes(s.monitor.Liveness, s.readinessProbe(), web.NewHealth(s.monitor, s.relay), s.registry, guard)
	if !s.cfg.HTTPProbesOnly {
		handler = gate.Mount(gateway.New(s.relay, s.cpu), console.New(s.relay), handler)
	}
	s.http = web.NewServer(handler)
	s.background.Go(func() error { return wrapServeError("HTTP", s.tls.Serve(s.http, s.listeners.http)) })
	if s.listeners.pprof != nil {
		s.pprof = web.NewProfiler(guard)
		s.background.Go(func() error { return wrapServeError("pprof", s.tls.ServeProfiler(s.pprof, s.listeners.pprof)) })
	}
}

// serveGRPC starts the gRPC server, and registers the metrics that depend on the raft node.
func (s *Server) serveGRPC() {
	s.authorizer.RefreshAuthRequirement()
	s.member.AnnounceMembers()
	s.registry.MustRegister(s.syncDuration, s.duties.FailoverMetrics, s.duties.BalancerMetrics, s.duties.Backups)
	s.heartbeatMetrics.Register(s.registry)
	s.monitor.Register(s.registry)

	s.services = newServices(s)
	s.pipeline = &pipeline.Pipeline{
		Member: s.member, Authorizer: s.authorizer, Auditor: s.auditor, Protocols: []pipeline.CompatProtocol{s.greptime},
		Limiter: admit.NewLimiter(admit.Limits(s.cfg.Limits), s.conns, s.cpu, s.registry), Metrics: pipeline.NewMetrics(s.registry),
		Budget: s.budget, Codec: respond.NewCodec(s.services.heartbeatSlots, s.budget), ResolveTicket: s.tickets.Resolve,
		OnClusterMismatch: s.monitor.RecordClusterMismatch,
	}
	s.relayed = s.pipeline.NewServer(s.registerServices, append(s.cfg.serverTracingOptions(), grpc.NumStreamWorkers(0))...)
	inProcess := s.relay.Open()
	s.background.Go(func() error { return wrapServeError("relayed calls", s.relayed.Serve(inProcess)) })
	options := slices.Concat(s.tls.GRPCOptions(), s.cfg.serverTracingOptions())
	s.grpc = pipeline.NewReloadableServer(s.conns.Track(s.listeners.grpc), s.cfg.Limits.ConcurrentStreams, func(streams uint32) *grpc.Server {
		g := s.pipeline.NewServer(s.registerServices, append(slices.Clip(options), grpc.MaxConcurrentStreams(streams))...)
		greptime.RegisterReflection(g)
		return g
	})
	s.monitor.SetServing(true)
	s.background.Go(func() error { return wrapServeError("gRPC", s.grpc.Serve()) })
}

// startLoops starts the background loops that run on every member, including followers.
func (s *Server) startLoops() {
	for _, loop := range []func(context.Context) error{s.services.hub.Run, s.refreshHealthLoop, s.reportOverriddenFlags, s.awaitNodeFailure, s.loads.ReplicateFromLeader} {
		s.background.Go(func() error { return loop(s.backgroundCtx) })
	}
	s.background.Go(func() error {
		s.monitor.WatchProblems(s.backgroundCtx)
		return nil
	})
	s.background.Go(func() error {
		s.monitor.WatchMemory(s.backgroundCtx)
		return nil
	})
	if peers, encrypts := s.cfg.Network.(*peernet.TLS); encrypts {
		s.background.Go(func() error {
			s.monitor.ProbePeers(s.backgroundCtx, peers)
			return nil
		})
	}
	dir := s.cfg.DataDir
	if _, ok := s.Node().(*raftfsm.Node); !ok { // simulated nodes have no disk
		dir = ""
	}
	s.background.Go(func() error {
		s.loads.Persist(s.backgroundCtx, dir)
		return nil
	})
}

// newRegistry returns a private Prometheus registry with the Go runtime and process collectors.
func newRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	// Also export the Go scheduler latency, because CPU starvation can trigger raft timeouts.
	latencies := collectors.WithGoCollectorRuntimeMetrics(collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/sched/latencies:seconds$`)})
	r.MustRegister(collectors.NewGoCollector(latencies), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}
