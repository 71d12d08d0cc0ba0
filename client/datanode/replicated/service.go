package replicated

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const maxWriteIDBytes = 64

// service implements the gRPC services of a datanode.
type service struct {
	datanodepb.UnimplementedDatanodeServer
	datanodepb.UnimplementedReplicationServer
	node          *datanode.Node[*replica]
	peers         *conns.Pool
	newMachine    func(datanode.ReplicaInfo) StateMachine
	snapshotBytes int64
	takesSchemas  bool
	logger        *slog.Logger
	// fail stops the datanode.
	fail context.CancelCauseFunc
}

// Ping implements datanode.Pinger.
func (s *service) Ping(ctx context.Context, to *metasrvpb.Peer) error { return s.peers.Ping(ctx, to) }

func (s *service) CreateReplica(ctx context.Context, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
	resp, err := s.node.CreateReplica(ctx, request)
	return resp, datanode.ToGRPC(err)
}

func (s *service) Write(ctx context.Context, request *datanodepb.WriteRequest) (*datanodepb.WriteResponse, error) {
	s.recordKey(request.GetRoute(), request.GetKey())
	result, err := s.write(ctx, request)
	return &datanodepb.WriteResponse{Result: result}, datanode.ToGRPC(err)
}

func (s *service) write(ctx context.Context, request *datanodepb.WriteRequest) ([]byte, error) {
	if n := len(request.GetWriteId()); n == 0 || n > maxWriteIDBytes {
		return nil, metasrv.InvalidArgument("write_id", "has %d bytes, 1 to %d are allowed", n, maxWriteIDBytes)
	}
	if err := checkSize(len(request.GetKey()) + len(request.GetValue())); err != nil {
		return nil, err
	}
	if err := s.logSchema(ctx, request.GetRoute()); err != nil {
		return nil, err
	}
	r, err := s.node.Lookup(request.GetRoute())
	if err != nil {
		return nil, err
	}
	entry := &datanodepb.Entry{
		Epoch: request.GetRoute().GetLeaderEpoch(), Key: request.GetKey(), Value: request.GetValue(), WriteId: request.GetWriteId(), TimeMs: time.Now().UnixMilli(),
		SchemaVersion: request.GetRoute().GetSchemaVersion(),
	}
	r.queue.add(entry)
	defer r.queue.remove(entry)
	var end datanode.Position
	err = s.node.Write(ctx, request.GetRoute(), func(r *replica, _ uint64) (int, error) {
		err := r.log.replaceAfter(r.LogEnd(), r.queue.takeGroupOf(entry))
		end = r.LogEnd()
		return proto.Size(entry), err
	})
	if err == nil {
		err = r.applyThrough(end)
	}
	if err != nil {
		return nil, err
	}
	return r.resultOf(entry.GetWriteId())
}

func checkSize(bytes int) error {
	if bytes > MaxWriteBytes {
		return metasrv.InvalidArgument("value", "has %d bytes with its key, at most %d are allowed", bytes, MaxWriteBytes)
	}
	return nil
}

func (s *service) Read(ctx context.Context, request *datanodepb.ReadRequest) (*datanodepb.ReadResponse, error) {
	if err := s.logSchema(ctx, request.GetRoute()); err != nil {
		return nil, datanode.ToGRPC(err)
	}
	var r *replica
	var end datanode.Position
	err := s.node.Read(ctx, request.GetRoute(), func(found *replica) (int, error) {
		r, end = found, found.LogEnd()
		return 0, nil
	})
	if err == nil {
		err = r.applyThrough(end)
	}
	if err != nil {
		return nil, datanode.ToGRPC(err)
	}
	s.recordKey(request.GetRoute(), request.GetKey())
	value, err := r.query(end, request)
	return &datanodepb.ReadResponse{Value: value}, datanode.ToGRPC(err)
}

// writeQueue has the entries that wait for the log, so that they share one sync of the disk.
type writeQueue struct {
	mu      sync.Mutex
	entries []*datanodepb.Entry
}

func (q *writeQueue) add(entry *datanodepb.Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.entries = append(q.entries, entry)
}

func (q *writeQueue) remove(entry *datanodepb.Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.entries = slices.DeleteFunc(q.entries, func(e *datanodepb.Entry) bool { return e == entry })
}

// takeGroupOf removes and returns the entries with the epoch of own, unless own was taken before.
func (q *writeQueue) takeGroupOf(own *datanodepb.Entry) (group []*datanodepb.Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !slices.Contains(q.entries, own) {
		return nil
	}
	q.entries = slices.DeleteFunc(q.entries, func(e *datanodepb.Entry) bool {
		if e.GetEpoch() == own.GetEpoch() {
			group = append(group, e)
		}
		return e.GetEpoch() == own.GetEpoch()
	})
	return group
}
