package replicated

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/datanode/internal/callstream"
	"github.com/metasrv/metasrv/client/datanode/internal/copyqueue"
	"github.com/metasrv/metasrv/client/datanode/internal/pacer"
	"github.com/metasrv/metasrv/client/datanode/internal/workers"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These types serve the calls of a stream.
type (
	writeHandler  = callstream.Handler[*datanodepb.WriteRequest, *datanodepb.WriteResponse]
	appendHandler = callstream.Handler[*datanodepb.AppendRequest, *datanodepb.AppendResponse]
)

// service implements the gRPC services of a datanode.
type service struct {
	datanodepb.UnimplementedDatanodeServer
	datanodepb.UnimplementedReplicationServer
	program
	process
	node    *datanode.Node[*replica]
	storage *storage
	peers   *conns.Pool
	streams *callstream.Client
	pacer   *pacer.Pacer
	// groups runs the groups of writes.
	groups *workers.Pool
	copies *copyqueue.Queue
	// retryCopiesAt is when a replica may get a snapshot again after it has failed to install one,
	// in Unix nanoseconds.
	retryCopiesAt atomic.Int64
	// versionSlots has maxVersionEntries.
	versionSlots *semaphore.Weighted
	// pipelineBytes is the memory budget that the windows of all regions share.
	pipelineBytes *semaphore.Weighted
	// writeBytes is the memory of the unfinished writes.
	writeBytes atomic.Int64
	// opened is true once node is set.
	opened atomic.Bool
}

// Ping implements datanode.Pinger.
func (s *service) Ping(ctx context.Context, to *metasrvpb.Peer) error { return s.peers.Ping(ctx, to) }

func (s *service) CreateReplica(ctx context.Context, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
	resp, err := s.node.CreateReplica(ctx, request)
	return resp, datanode.ToGRPC(err)
}

func (s *service) Write(ctx context.Context, request *datanodepb.WriteRequest) (*datanodepb.WriteResponse, error) {
	began := time.Now()
	result, err := s.write(ctx, request)
	return s.writeResponse(began, result, err)
}

// startWrite is Write without a goroutine, for a program without schemas.
func (s *service) startWrite(ctx context.Context, request *datanodepb.WriteRequest, respond func(*datanodepb.WriteResponse, error)) {
	began := time.Now()
	done := func(result []byte, err error) { respond(s.writeResponse(began, result, err)) }
	err := checkWrite(request)
	if err == nil {
		err = s.enqueue(&queuedWrite{WriteRequest: request, ctx: ctx, done: done})
	}
	if err != nil {
		done(nil, err)
	}
}

func (s *service) writeResponse(began time.Time, result []byte, err error) (*datanodepb.WriteResponse, error) {
	s.metrics.writes.observe(began, err)
	return &datanodepb.WriteResponse{Result: result}, toGRPC(err)
}

func (s *service) Read(ctx context.Context, request *datanodepb.ReadRequest) (*datanodepb.ReadResponse, error) {
	began, read, counter := time.Now(), s.readAsLeader, &s.metrics.reads
	if request.GetAllowFollower() {
		read, counter = s.readAsFollower, &s.metrics.followerReads
	}
	s.queries.noteRetry(ctx, request)
	value, err := read(ctx, request)
	counter.observe(began, err)
	return &datanodepb.ReadResponse{Value: value}, toGRPC(err)
}

func (s *service) Scan(ctx context.Context, request *datanodepb.ScanRequest) (*datanodepb.ScanResponse, error) {
	began := time.Now()
	resp, err := s.scan(ctx, request)
	s.metrics.scans.observe(began, err)
	return resp, toGRPC(err)
}

func (s *service) AppendStream(stream datanodepb.Replication_AppendStreamServer) error {
	if !s.streamsWrites {
		return s.UnimplementedReplicationServer.AppendStream(stream)
	}
	return callstream.Serve(s.stopped, stream, appendHandler{Call: s.Append})
}

func (s *service) WriteStream(stream datanodepb.Datanode_WriteStreamServer) error {
	if !s.streamsWrites {
		return s.UnimplementedDatanodeServer.WriteStream(stream)
	}
	handler := writeHandler{Call: s.Write, Check: checkStreamedResult}
	if !s.takesSchemas { // a write may have to wait for its schema
		handler.Start = s.startWrite
	}
	return callstream.Serve(s.stopped, stream, handler)
}
