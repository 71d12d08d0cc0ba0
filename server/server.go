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
	"github.com/metasrv/metasrv/server/internal/respond"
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

// Server is a running member. It owns the parts that wiring.go connects.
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
	budget           *respond.Budget
	loads            *loadhistory.Keeper
	monitor          *monitor.Monitor
	duties           *duties.Runner
	greptime         *greptime.Protocol
	heartbeatMetrics *nodes.Metrics
	syncDuration     prometheus.Histogram
	http             *http.Server
	// pprof is nil if the profiler is off.
	pprof *http.Server

	// These parts exist once the node is open.
	services *services
	pipeline *pipeline.Pipeline
	grpc     *pipeline.Port

	// background runs the loops of the parts. failed is its context, which ends when a loop has
	// failed or the member stops.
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

func start(cfg Config, open nodeOpener) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s, err := newServer(cfg)
	if err != nil {
		return nil, err
	}
	if s.dir, err = openDataDir(cfg.DataDir, cfg.NodeID); err != nil {
		return nil, err
	}
	if s.listeners, err = listen(&s.cfg); err != nil {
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
	s.end = end
	s.background, s.failed = errgroup.WithContext(ctx)
	s.serveHTTP() // reading the data may take long, and supervisors probe meanwhile

	node, err := open(s)
	if err != nil {
		return nil, errors.Join(err, s.auditor.Close(0), s.closePorts())
	}
	s.member.Open(node)
	s.serveGRPC()
	s.startLoops()
	return s, nil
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
func (s *Server) Node() Node { return s.member.Node }

// Close stops the member gracefully. It hands the leadership over, and ends streams and waiting
// calls. It waits up to Config.ShutdownTimeout for other requests, then writes the state to disk
// and closes. If the member has failed, Close returns the reason. Further calls return the same
// error.
func (s *Server) Close() error {
	s.closeOnce.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

func (s *Server) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.ShutdownTimeout)
	defer cancel()
	s.monitor.SetServing(false)
	s.services.health.Shutdown()
	s.member.Shutdown().Run(metasrv.ErrNotReady.With("member %s is stopping", s.cfg.NodeID), s.handOver)
	s.drain(ctx)
	s.member.Wait()
	auditErr := s.auditor.Close(auditFlushTimeout)

	closing, done := context.WithTimeout(context.Background(), s.cfg.ShutdownTimeout)
	defer done()
	err := s.member.Close(closing)
	s.duties.Backups.Wait(backupWaitTimeout)
	return errors.Join(err, auditErr, s.closePorts())
}

// handOver hands the leadership over if this member has it. It takes at most half of
// ShutdownTimeout, and leaves the rest to the waiting calls.
func (s *Server) handOver() {
	if node, ok := s.member.Node.(interface{ Resign(context.Context) }); ok {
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

// closePorts closes the parts that were opened before the node.
func (s *Server) closePorts() error {
	s.end()
	httpErr := s.http.Close()
	if s.pprof != nil {
		httpErr = errors.Join(httpErr, s.pprof.Close())
	}
	err := s.background.Wait()
	return errors.Join(err, httpErr, s.greptime.Close(), s.listeners.close(), s.dir.close())
}

// WaitReady waits until this member can serve clients, or names a metasrv leader. It can't know
// whether another metasrv leader is ready. It returns an error if the member fails or ctx ends.
func (s *Server) WaitReady(ctx context.Context) error {
	ticker := time.NewTicker(readyPeriod)
	defer ticker.Stop()
	for {
		if s.canServe() {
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
	case <-s.member.Done():
		return fmt.Errorf("member %s can't go on: %w", s.cfg.NodeID, s.member.Err())
	case <-ctx.Done():
		return nil
	}
}

// serveError returns the error that ended a server, or nil if the server was stopped.
func serveError(what string, err error) error {
	if err == nil || errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return fmt.Errorf("serve %s: %w", what, err)
}
