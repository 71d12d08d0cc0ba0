package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // accepts compressed requests. MaxRecvMsgSize limits their decompressed size

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/api/nodes"
	"github.com/metasrv/metasrv/server/internal/duties"
	"github.com/metasrv/metasrv/server/internal/greptime"
	"github.com/metasrv/metasrv/server/internal/loadhistory"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/monitor"
	"github.com/metasrv/metasrv/server/internal/pipeline"
	"github.com/metasrv/metasrv/server/internal/relay"
	"github.com/metasrv/metasrv/server/internal/respond"
)

const (
	// auditFlushTimeout is how long shutdown waits for pending audit records to be flushed.
	auditFlushTimeout = 3 * time.Second
	// leaderHealthService is the gRPC health service name that reports SERVING only on the metasrv
	// leader.
	leaderHealthService   = "metasrv.leader"
	healthRefreshInterval = 100 * time.Millisecond
	readyPollInterval     = 5 * time.Millisecond
)

// Server is a running metasrv member. Its components are wired together in wiring.go.
type Server struct {
	cfg       Config
	dir       *dataDir
	listeners *listeners
	registry  *prometheus.Registry

	member           *member.Member
	tls              *access.TLS
	authorizer       *access.Authorizer
	auditor          *access.Auditor
	conns            *admit.ConnTracker
	budget           *respond.MemoryBudget
	loads            *loadhistory.Replicator
	monitor          *monitor.Monitor
	duties           *duties.LeaderLoopRunner
	cpu              *admit.CPULimiter
	leader           *relay.Leader
	tickets          *relay.Tickets
	relay            *relay.Conn
	greptime         *greptime.Protocol
	heartbeatMetrics *nodes.Metrics
	syncDuration     prometheus.Histogram
	http             *http.Server
	// pprof is nil if the profiler is off.
	pprof *http.Server

	// These fields are nil until the raft node is open.
	services *services
	pipeline *pipeline.Pipeline
	grpc     *pipeline.ReloadableServer
	// relayed serves the calls of the HTTP API and the console within the process.
	relayed *grpc.Server

	// background runs the background goroutines. Its context is cancelled when one of them fails or
	// the member stops.
	background       *errgroup.Group
	backgroundCtx    context.Context
	cancelBackground context.CancelFunc

	closeOnce sync.Once
	closeErr  error
}

// Start starts a member. It returns once the ports are open and the data is loaded, possibly before
// a leader is elected. Invalid options yield a ConfigError. The caller must close the server.
func Start(cfg Config) (*Server, error) { return start(cfg, openNode) }

// nodeOpener opens the raft node of s. It is called after the listeners are open.
type nodeOpener func(s *Server) (Node, error)

func start(cfg Config, open nodeOpener) (*Server, error) {
	cfg.SetAutoDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.NodeID = cfg.MemberID()
	s, err := newServer(cfg)
	if err != nil {
		return nil, err
	}
	if s.dir, err = openDataDir(cfg.DataDir, cfg.NodeID); err != nil {
		return nil, err
	}
	if s.listeners, err = openListeners(&s.cfg); err != nil {
		return nil, errors.Join(err, s.dir.close())
	}
	auditLog, err := cfg.openAuditLog()
	if err != nil {
		return nil, errors.Join(err, s.listeners.close(), s.dir.close())
	}
	if cfg.Auth || auditLog != nil {
		s.auditor = access.StartAuditor(s.member, auditLog, s.monitor.Certificates, s.registry)
	}
	ctx, end := context.WithCancel(context.Background())
	s.cancelBackground = end
	s.background, s.backgroundCtx = errgroup.WithContext(ctx)
	s.serveHTTP() // first, so that probes get a response while the data loads

	node, err := open(s)
	if err != nil {
		return nil, errors.Join(err, s.auditor.Close(0), s.releaseResources())
	}
	s.member.Open(node)
	s.serveGRPC()
	s.startLoops()
	return s, nil
}

// Done returns a channel that is closed when the member has failed. Close then returns the reason.
func (s *Server) Done() <-chan struct{} { return s.backgroundCtx.Done() }

// MemberID returns the id of the member.
func (s *Server) MemberID() string { return s.cfg.NodeID }

// GRPCAddr returns the listen address of the gRPC port.
func (s *Server) GRPCAddr() string { return s.listeners.grpc.Addr().String() }

// HTTPAddr returns the address of the HTTP endpoints.
func (s *Server) HTTPAddr() string { return s.listeners.http.Addr().String() }

// RaftAddr returns the listen address of the raft port.
func (s *Server) RaftAddr() string { return s.listeners.raft.Addr().String() }

// Node returns the member's raft node.
func (s *Server) Node() Node { return s.member.Node }

// Close shuts the member down gracefully. It transfers leadership and cancels streams and blocked
// calls. It waits up to Config.ShutdownTimeout for other requests, and then checkpoints the state.
// If the member has failed, Close returns the cause. Repeated calls return the same error.
func (s *Server) Close() error {
	s.closeOnce.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

func (s *Server) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.ShutdownTimeout)
	defer cancel()
	s.monitor.SetServing(false)
	s.services.health.Shutdown()
	s.member.Shutdown().Run(metasrv.ErrNotReady.With("member %s is stopping", s.cfg.NodeID), s.resignLeadership)
	s.drainGRPC(ctx)
	s.member.Wait()
	auditErr := s.auditor.Close(auditFlushTimeout)

	closing, done := context.WithTimeout(context.Background(), s.cfg.ShutdownTimeout)
	defer done()
	err := s.member.Close(closing)
	s.duties.Backups.Wait(backupWaitTimeout)
	return errors.Join(err, auditErr, s.releaseResources())
}

// resignLeadership transfers leadership if this member is the leader. It uses at most half of
// ShutdownTimeout, leaving the rest for draining requests.
func (s *Server) resignLeadership() {
	if t := s.member.Term(); t != nil {
		_ = t.Events.Flush(t.Context()) // a stop doesn't depend on its events
	}
	if node, ok := s.member.Node.(interface{ Resign(context.Context) }); ok {
		ctx, cancel := context.WithTimeout(context.Background(), s.cfg.ShutdownTimeout/2)
		defer cancel()
		node.Resign(ctx)
	}
}

// drainGRPC stops the gRPC servers gracefully, and aborts the remaining requests when ctx is done.
func (s *Server) drainGRPC(ctx context.Context) {
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		s.grpc.Stop(true)
		s.relayed.GracefulStop()
	}()
	select {
	case <-drained:
	case <-ctx.Done():
		s.conns.CloseAll() // Stop would wait for unfinished handshakes
		s.grpc.Stop(false)
		s.relayed.Stop()
		<-drained
	}
}

// releaseResources stops the background goroutines and HTTP servers, closes the listeners, and
// unlocks the data directory.
func (s *Server) releaseResources() error {
	s.cancelBackground()
	httpErr := s.http.Close()
	if s.pprof != nil {
		httpErr = errors.Join(httpErr, s.pprof.Close())
	}
	err := s.background.Wait()
	return errors.Join(err, httpErr, s.relay.Close(), s.leader.Close(), s.listeners.close(), s.dir.close())
}

// WaitReady blocks until this member can serve clients or redirect them to a leader. It doesn't
// check that a remote leader is ready. It returns an error if the member fails or ctx is done.
func (s *Server) WaitReady(ctx context.Context) error {
	ticker := time.NewTicker(readyPollInterval)
	defer ticker.Stop()
	for {
		if s.canServeClients() {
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

// Wait blocks until ctx is done or the member fails, and then closes the member. Cancellation of
// ctx is not an error.
func (s *Server) Wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		s.cfg.Logger.Info("stopping", "member", s.cfg.NodeID, "cause", context.Cause(ctx))
	case <-s.Done():
	}
	return s.Close()
}

// awaitNodeFailure blocks until the raft node fails or ctx is done. A failure is returned as an
// error, which stops the member.
func (s *Server) awaitNodeFailure(ctx context.Context) error {
	select {
	case <-s.member.Done():
		return fmt.Errorf("member %s can't go on: %w", s.cfg.NodeID, s.member.Err())
	case <-ctx.Done():
		return nil
	}
}

// wrapServeError wraps an error returned by Serve. It returns nil for the errors of a normal
// shutdown.
func wrapServeError(protocol string, err error) error {
	if err == nil || errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return fmt.Errorf("serve %s: %w", protocol, err)
}
