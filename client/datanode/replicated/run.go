package replicated

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/datanode/internal/callstream"
	"github.com/metasrv/metasrv/client/datanode/internal/pacer"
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
	if err := cfg.Validate(); err != nil {
		return err
	}
	cfg.StreamWrites = cfg.StreamWrites || len(cfg.ServerOptions) == 0
	cfg.ListenAddr = cmp.Or(cfg.ListenAddr, cfg.Addr)
	if cfg.Addr, err = startup.AdvertiseAddr(cfg.Addr); err != nil {
		return err
	}
	if err := cfg.secureDatanode(); err != nil {
		return err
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
	if cfg.Listener == nil {
		if cfg.Listener, err = new(net.ListenConfig).Listen(ctx, "tcp", cmp.Or(cfg.ListenAddr, cfg.Addr)); err != nil {
			return err
		}
		defer cfg.Listener.Close()
	}
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &service{program: p, metrics: newMetrics(), logger: cmp.Or(cfg.Logger, slog.Default()).With("node_id", cfg.ID), fail: fail}
	if err := s.open(cfg); err != nil {
		return err
	}
	if running.Err() == nil {
		err = s.serve(running, cfg)
	}
	if err == nil && ctx.Err() == nil {
		err = context.Cause(running)
	}
	defer s.streams.Close()
	return errors.Join(err, s.node.Close(), s.peers.Close())
}

func (s *service) open(cfg Config) (err error) {
	s.streamsWrites, s.pacer = cfg.StreamWrites, pacer.New(cfg.pacingCondition())
	cfg.WithoutAbilities |= s.missingAbilities()
	if s.openEngine != nil {
		cfg.MaxPrepareTime = cmp.Or(cfg.MaxPrepareTime, enginePrepareTime)
	}
	if cfg.Pinger == nil {
		cfg.Pinger = s
	}
	s.node, err = datanode.OpenShared(cfg.Config, func(folder *datanode.Folder) (_ io.Closer, err error) {
		s.storage, err = s.openStorage(folder, cfg.LogBytes)
		return s.storage, err
	}, s.openReplica)
	if err != nil {
		return err
	}
	s.opened.Store(true)
	s.metrics.addGauges(s.storage)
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

// serve runs the node until ctx is done and the regions are handed over.
func (s *service) serve(ctx context.Context, cfg Config) error {
	var work sync.WaitGroup
	defer work.Wait()
	var stop, abort context.CancelFunc
	s.aborted, abort = context.WithCancel(context.Background())
	s.stopped, stop = context.WithCancel(s.aborted)
	defer abort()
	defer stop()
	if err := s.metrics.publish(s.stopped, cfg, &work); err != nil {
		return err
	}
	s.storage.maintain(s.stopped, &work)
	server := s.newServer(cfg.ServerOptions)
	work.Go(func() { s.fail(server.Serve(cfg.Listener)) })

	err := s.node.Run(ctx)
	stop()
	defer time.AfterFunc(drainTimeout, abort).Stop()
	defer context.AfterFunc(s.aborted, server.Stop)()
	server.GracefulStop()
	return err
}

func (s *service) newServer(options []grpc.ServerOption) *grpc.Server {
	server := grpc.NewServer(append([]grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxMessageBytes), grpc.WaitForHandlers(true), grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveTime}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveTime / 2}),
		grpc.NumStreamWorkers(streamWorkers), grpc.StaticStreamWindowSize(windowBytes), grpc.StaticConnWindowSize(windowBytes),
	}, options...)...)
	datanodepb.RegisterDatanodeServer(server, s)
	datanodepb.RegisterReplicationServer(server, s)
	return server
}

func newPool(c *client.Client, cluster func() uint64, options []grpc.DialOption) *conns.Pool {
	return conns.New(conns.Config{Cluster: cluster, OnWrongNode: c.ReportWrongNode, Options: append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTime / 2}),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes),
	}, options...)})
}
