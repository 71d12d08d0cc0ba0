package replicated

import (
	"context"
	"errors"
	"flag"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/datanode/internal/callstream"
	"github.com/metasrv/metasrv/client/datanode/shared"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxBatchInterval is short enough for the timeouts of clients and handovers.
const maxBatchInterval = time.Second

// RegisterSharedFlags adds the flag -batch-interval, for RunShared.
func (c *Config) RegisterSharedFlags(flags *flag.FlagSet) {
	flags.DurationVar(&c.BatchInterval, "batch-interval", c.BatchInterval,
		"on shared storage, store the writes of all regions in one object per `interval`, such as 100ms; 0: each region stores its writes at once")
}

// RunShared is like Run, but the log and the snapshots of each region are in store. The datanode
// needs no disk, and any datanode of the same store can take its regions over. It serves only the
// tables of Client.CreateSharedTable, and only while it has leases from metasrv.
//
// The tables can't be split, merged, truncated or altered, whatever methods M has. Config.Dir,
// PaceWrites, LogBytes and MaxLogBytes are ignored. docs/shared-storage.md is the guide.
func RunShared[M StateMachine](ctx context.Context, cfg Config, store shared.Store, newMachine func(datanode.ReplicaInfo) M) error {
	warnIfUnversioned[M](cfg)
	return runShared(ctx, cfg, store, func(info datanode.ReplicaInfo) StateMachine { return newMachine(info) })
}

func runShared(ctx context.Context, cfg Config, store shared.Store, newMachine func(datanode.ReplicaInfo) StateMachine) error {
	if cfg.Listener != nil {
		defer cfg.Listener.Close()
	}
	if err := (&shared.Config{Config: cfg.Config, Store: store}).Validate(); err != nil {
		return err
	}
	if cfg.BatchInterval < 0 || cfg.BatchInterval > maxBatchInterval {
		return metasrv.InvalidArgument("batch-interval", "is %s, but must be between 0 and %s", cfg.BatchInterval, maxBatchInterval)
	}
	if err := cfg.prepareConnections(); err != nil {
		return err
	}
	cfg.findBuild()
	s := &sharedService{}
	if cfg.Pinger == nil {
		cfg.Pinger = s
	}
	engine := &objectEngine{
		process: &s.process, store: store, newMachine: newMachine, minLogBytes: cfg.SnapshotBytes,
		snapshotMemory: semaphore.NewWeighted(snapshotBudget), stopBegan: ctx, preloads: map[metasrv.RegionID]*preload{},
	}
	cfg.ReportProgram = engine.reportProgram
	cfg.ReportQueries = func() []*metasrvpb.StorageFault { return s.queries.report() } // s.process is set below
	node, err := shared.NewNode(ctx, shared.Config{Config: cfg.Config, Store: store}, engine)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil // the datanode was stopped while it waited for its id or its store
	}
	if err != nil {
		return err
	}
	if err := cfg.listen(ctx); err != nil {
		return errors.Join(err, node.Close())
	}
	defer cfg.Listener.Close()
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	cfg.ID = node.Self().Node
	s.process, s.node, s.peers = newProcess(cfg, fail), node, newPool(node.Client(), node.Self().Cluster, cfg.DialOptions)
	register := func(server *grpc.Server) {
		datanodepb.RegisterDatanodeServer(server, s)
		datanodepb.RegisterBackupServer(server, newBackupService(&s.process, sharedBackups{node, engine}))
	}
	saving, release := watchStop(ctx, cfg, node.Regions)
	defer release()
	engine.saving = saving
	engine.cohortVersion = node.DataVersion
	stopBackground := engine.startBackground(ctx, node, cfg.BatchInterval)
	err = s.serve(cfg, register, func(*sync.WaitGroup) error {
		return s.awaitUnlessStuck(saving, func() error { return node.Run(running) })
	})
	if err != nil || s.failed.Load() {
		release()
	}
	engine.awaitClosing()
	stopBackground()
	if err == nil && ctx.Err() == nil {
		err = context.Cause(running)
	}
	return errors.Join(err, s.peers.Close(), node.Close())
}

// sharedService implements the gRPC service of a datanode on shared storage.
type sharedService struct {
	datanodepb.UnimplementedDatanodeServer
	process
	node *shared.Node[*sharedRegion]
	// peers carries only pings.
	peers *conns.Pool
}

// Ping implements datanode.Pinger.
func (s *sharedService) Ping(ctx context.Context, to *metasrvpb.Peer) error {
	return s.peers.Ping(ctx, to)
}

func (s *sharedService) CreateReplica(ctx context.Context, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
	resp, err := s.node.CreateReplica(ctx, request)
	return resp, datanode.ToGRPC(err)
}

func (s *sharedService) Write(ctx context.Context, request *datanodepb.WriteRequest) (*datanodepb.WriteResponse, error) {
	began, resp := time.Now(), &datanodepb.WriteResponse{}
	err := checkWrite(request)
	if err == nil {
		err = s.node.Write(ctx, request.GetRoute(), func(ctx context.Context, r *sharedRegion) (size int, err error) {
			resp.Result, err = r.write(ctx, request)
			return len(request.GetKey()) + len(request.GetValue()) + len(request.GetWriteId()), err
		})
	}
	s.metrics.writes.observe(began, err)
	return resp, toGRPC(err)
}

func (s *sharedService) WriteStream(stream datanodepb.Datanode_WriteStreamServer) error {
	if !s.streamsWrites {
		return s.UnimplementedDatanodeServer.WriteStream(stream)
	}
	return callstream.Serve(s.stopped, stream, writeHandler{Call: s.Write, Check: checkStreamedResult})
}

func (s *sharedService) Read(ctx context.Context, request *datanodepb.ReadRequest) (*datanodepb.ReadResponse, error) {
	began, resp := time.Now(), &datanodepb.ReadResponse{}
	s.queries.noteRetry(ctx, request)
	err := s.node.Read(ctx, request.GetRoute(), func(ctx context.Context, r *sharedRegion) (size int, err error) {
		resp.Value, err = r.query(ctx, request)
		return max(1, len(resp.Value)), err
	})
	s.metrics.reads.observe(began, err)
	return resp, toGRPC(err)
}

func (s *sharedService) Scan(ctx context.Context, request *datanodepb.ScanRequest) (page *datanodepb.ScanResponse, err error) {
	began := time.Now()
	err = s.node.Read(ctx, request.GetRoute(), func(ctx context.Context, r *sharedRegion) (size int, err error) {
		scan := func(start, end string, yield func(string, []byte) bool) error { return r.scan(ctx, start, end, yield) }
		page, size, err = s.scanPage(ctx, scannedState{scan: scan, closed: r.opening}, request)
		return max(1, size), err
	})
	s.metrics.scans.observe(began, err)
	return page, toGRPC(err)
}
