package replicated

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/datanode/internal/callstream"
	"github.com/metasrv/metasrv/client/datanode/internal/copyqueue"
	"github.com/metasrv/metasrv/client/datanode/internal/pacer"
	"github.com/metasrv/metasrv/client/datanode/internal/workers"
	"github.com/metasrv/metasrv/client/startup"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	keepaliveTime = 10 * time.Second
	// drainTimeout is how long a stopping datanode waits for requests after its handover.
	drainTimeout = 2 * time.Second
	// handshakeTimeout limits the handshake of a connection, for which even Stop would wait.
	handshakeTimeout = 5 * time.Second
	// enginePrepareTime is long enough for a Sync and the last entries of a split.
	enginePrepareTime = 10 * time.Second
	// streamWorkers serve requests with stacks that have grown already.
	streamWorkers = 128
	// With a fixed window, gRPC sends no pings to measure the bandwidth.
	windowBytes = 8 << 20
)

func runDatanode(ctx context.Context, cfg Config, p program) (err error) {
	if err := cmp.Or(cfg.Validate(), cfg.checkLogSizes()); err != nil {
		return err
	}
	if err := cfg.prepareConnections(); err != nil {
		return err
	}
	cfg.findBuild()
	if cfg.BatchInterval != 0 {
		cmp.Or(cfg.Logger, slog.Default()).Warn("the batch interval is ignored, because the datanode uses no shared store")
	}
	if cfg.Listener != nil {
		defer cfg.Listener.Close()
	}
	stopProbe, err := cfg.Prepare(ctx)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil // the datanode was stopped while it waited for its id
	}
	if err != nil {
		return err
	}
	defer stopProbe()
	if err := cfg.listen(ctx); err != nil {
		return err
	}
	defer cfg.Listener.Close()
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &service{program: p, process: newProcess(cfg, fail)}
	if err := s.open(cfg); err != nil {
		return err
	}
	saving, release := watchStop(ctx, cfg, func() int { return len(s.storage.intact()) })
	defer release()
	if running.Err() == nil {
		err = s.serve(cfg, s.register, func(work *sync.WaitGroup) error {
			s.storage.maintain(s.stopped, work)
			work.Go(s.refreshCopies)
			return s.awaitUnlessStuck(saving, func() error { return s.node.Run(running) })
		})
	}
	s.groups.Close()
	if err == nil && ctx.Err() == nil {
		err = context.Cause(running)
	}
	if err != nil || s.failed.Load() {
		return errors.Join(err, s.closeUnlessStuck())
	}
	return s.saveAndClose(saving)
}

func (s *service) closeUnlessStuck() error {
	now, cancel := context.WithCancel(context.Background())
	cancel()
	return s.awaitUnlessStuck(now, s.close)
}

func (s *service) close() error {
	defer s.streams.Close()
	return errors.Join(s.node.Close(), s.peers.Close())
}

// prepareConnections sets the addresses, and applies c.TLS.
func (c *Config) prepareConnections() (err error) {
	c.StreamWrites = c.StreamWrites || len(c.ServerOptions) == 0
	c.ListenAddr = cmp.Or(c.ListenAddr, c.Addr)
	if c.Addr, err = startup.AdvertiseAddr(c.Addr); err != nil {
		return err
	}
	return c.secureDatanode()
}

// listen sets c.Listener, unless the caller has.
func (c *Config) listen(ctx context.Context) (err error) {
	if c.Listener == nil {
		c.Listener, err = new(net.ListenConfig).Listen(ctx, "tcp", cmp.Or(c.ListenAddr, c.Addr))
	}
	return err
}

func (s *service) register(server *grpc.Server) {
	datanodepb.RegisterDatanodeServer(server, s)
	datanodepb.RegisterReplicationServer(server, s)
	datanodepb.RegisterBackupServer(server, newBackupService(&s.process, s))
}

func (s *service) open(cfg Config) (err error) {
	s.pacer = pacer.New(cfg.pacingCondition())
	s.groups = workers.New()
	s.copies = copyqueue.New(func() int { return s.node.CopyLimiter().Copies() })
	s.versionSlots = semaphore.NewWeighted(maxVersionEntries)
	s.pipelineBytes = semaphore.NewWeighted(cfg.nodePipelineBytes())
	cfg.ReportProgram = s.reportProgram
	cfg.ReportQueries = s.queries.report
	cfg.WithoutAbilities |= s.missingAbilities()
	if s.openEngine != nil {
		cfg.MaxPrepareTime = cmp.Or(cfg.MaxPrepareTime, enginePrepareTime)
	}
	if cfg.Pinger == nil {
		cfg.Pinger = s
	}
	s.node, err = datanode.OpenShared(cfg.Config, func(folder *datanode.Folder) (_ io.Closer, err error) {
		s.storage, err = s.openStorage(folder, cfg)
		return s.storage, err
	}, s.openReplica)
	if err != nil {
		return err
	}
	s.countDamageAtStart()
	s.opened.Store(true)
	s.metrics.addGauges(s.storage, s.copies)
	s.peers = newPool(s.node.Client(), s.node.Self().Cluster, cfg.DialOptions)
	s.streams = callstream.NewClient(datanodepb.Replication_Append_FullMethodName, datanodepb.Replication_AppendStream_FullMethodName, sendTimeout)
	return nil
}

func (c *Config) pacingCondition() func() bool {
	if c.PaceWrites != nil {
		return c.PaceWrites
	}
	return pacer.CPUPressure().IsHigh
}

// process is what datanodes with a disk and with a shared store have in common.
type process struct {
	build         build
	metrics       *metrics
	logger        *slog.Logger
	streamsWrites bool
	// stopped ends after the handover, and aborted when the last requests must give up.
	stopped, aborted context.Context
	// fail stops the datanode. After an error, failed is true, and the stop saves no state.
	fail   context.CancelCauseFunc
	failed *atomic.Bool

	queries *slowQueries
	cursors *keyCursors
}

func newProcess(cfg Config, stop context.CancelCauseFunc) process {
	failed := &atomic.Bool{}
	fail := func(cause error) {
		if cause != nil && !errors.Is(cause, grpc.ErrServerStopped) {
			failed.Store(true)
		}
		stop(cause)
	}
	return process{
		build: buildOf(cfg), metrics: newMetrics(), logger: cmp.Or(cfg.Logger, slog.Default()).With("node_id", cfg.ID),
		streamsWrites: cfg.StreamWrites, fail: fail, failed: failed, queries: &slowQueries{}, cursors: &keyCursors{},
	}
}

// serve serves requests and metrics until runNode has handed the regions over. It then waits for
// work, which must end with p.stopped.
func (p *process) serve(cfg Config, register func(*grpc.Server), runNode func(work *sync.WaitGroup) error) error {
	var work sync.WaitGroup
	defer work.Wait()
	var stop, abort context.CancelFunc
	p.aborted, abort = context.WithCancel(context.Background())
	p.stopped, stop = context.WithCancel(p.aborted)
	defer abort()
	defer stop()
	if err := p.metrics.publish(p.stopped, cfg, &work); err != nil {
		return err
	}
	server := newServer(cfg.ServerOptions)
	register(server)
	var serving sync.WaitGroup
	serving.Go(func() { p.fail(server.Serve(cfg.Listener)) })

	err := runNode(&work)
	stop()
	defer time.AfterFunc(drainTimeout, abort).Stop()
	defer context.AfterFunc(p.aborted, server.Stop)()
	return cmp.Or(err, p.awaitUnlessStuck(p.aborted, func() error {
		server.GracefulStop()
		serving.Wait()
		return nil
	}))
}

func newServer(options []grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append([]grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxMessageBytes), grpc.WaitForHandlers(true), grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveTime}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveTime / 2}),
		grpc.NumStreamWorkers(streamWorkers), grpc.StaticStreamWindowSize(windowBytes), grpc.StaticConnWindowSize(windowBytes),
	}, options...)...)
}

func newPool(c *client.Client, cluster func() uint64, options []grpc.DialOption) *conns.Pool {
	return conns.New(conns.Config{Cluster: cluster, OnWrongNode: c.ReportWrongNode, Options: append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTime / 2}),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes),
	}, options...)})
}
