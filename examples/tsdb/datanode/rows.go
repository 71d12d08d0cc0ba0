package datanode

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// maxWriteIDBytes is the longest write id, in bytes.
const maxWriteIDBytes = 64

// Write stores rows on all in-sync replicas of a region that this node leads.
func (s *Service) Write(ctx context.Context, request *tsdbpb.WriteRequest) (*tsdbpb.WriteResponse, error) {
	s.awaitLeadership(ctx, request.GetRoute())
	r, err := s.replicaForRoute(request.GetRoute())
	if err != nil {
		return nil, toStatus(err)
	}
	if n := len(request.GetWriteId()); n == 0 || n > maxWriteIDBytes {
		return nil, toStatus(metasrv.InvalidArgument("write_id", "has %d bytes, 1 to %d are allowed", n, maxWriteIDBytes))
	}
	if n := proto.Size(request); n > maxWriteBytes {
		return nil, toStatus(metasrv.InvalidArgument("rows", "have %d bytes, at most %d are allowed", n, maxWriteBytes))
	}
	if err := batch.Check(request.GetRows(), r.Definition().GetSchema()); err != nil {
		return nil, toStatus(err)
	}
	g := s.region(r)
	repeated, err := g.write(ctx, store.Write{ID: request.GetWriteId(), Rows: request.GetRows()})
	if err != nil {
		return nil, toStatus(err)
	}
	return &tsdbpb.WriteResponse{RepeatedWrite: repeated}, nil
}

// promotionWaitTimeout is how long a write may wait for this node's pending promotion to region
// leader.
const promotionWaitTimeout = 500 * time.Millisecond

// awaitLeadership waits up to promotionWaitTimeout for this node to get a leader lease for the
// route's epoch. Frontends may learn of an election before the new leader does, and rejecting their
// writes would cause a retry storm.
func (s *Service) awaitLeadership(ctx context.Context, route *tsdbpb.Route) {
	r, err := s.lookUpReplica(route)
	if err != nil {
		return
	}
	state, epoch := r.State(), route.GetLeaderEpoch()
	if epoch < state.LeaderEpoch || epoch == state.LeaderEpoch && !state.Leads() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, promotionWaitTimeout)
	defer cancel()
	// Ignore the error, because the write path checks the lease again and reports a missing one.
	_ = s.keeper.AwaitFirstLease(ctx, r.Region(), epoch)
}

// Replicate stores log records sent by the region leader. It checks the leader's epoch, persists it
// if newer, and stores the records in a single transaction.
func (s *Service) Replicate(
	ctx context.Context, request *tsdbpb.ReplicateRequest,
) (*tsdbpb.ReplicateResponse, error) {
	r, err := s.lookUpReplica(request.GetRoute())
	if err != nil {
		return nil, toStatus(err)
	}
	for _, record := range request.GetRecords() {
		if err := batch.Check(record.GetRows(), r.Definition().GetSchema()); err != nil {
			return nil, toStatus(err)
		}
	}
	g := s.region(r)
	// Step down if this replica still leads in an older epoch than the sender's.
	g.stopLeading(request.GetRoute().GetLeaderEpoch(), errLeadershipLost(g))
	matched, hint, err := g.storeReplicatedRecords(ctx, store.LogBatch{
		Epoch: request.GetRoute().GetLeaderEpoch(), EpochStart: request.GetEpochStart(),
		Previous: store.Position{Epoch: request.GetPrevious().GetEpoch(), Seq: request.GetPrevious().GetSeq()},
		Records:  request.GetRecords(), Committed: request.GetCommittedSeq(),
	})
	if errors.Is(err, store.ErrStaleEpoch) || errors.Is(err, store.ErrNotFound) {
		return nil, toStatus(invalidRouteError(r.Region(), r, err.Error()))
	}
	if err != nil {
		return nil, toStatus(err)
	}
	if !matched {
		return &tsdbpb.ReplicateResponse{Hint: &tsdbpb.Position{Epoch: hint.Epoch, Seq: hint.Seq}}, nil
	}
	end := r.State().LastPosition()
	return &tsdbpb.ReplicateResponse{Matched: true, End: &tsdbpb.Position{Epoch: end.Epoch, Seq: end.Seq}}, nil
}

// storeReplicatedRecords stores a part of the leader's log and records it in the journal.
func (g *region) storeReplicatedRecords(ctx context.Context, t store.LogBatch) (matched bool, hint store.Position, err error) {
	if err := g.replayLock.Acquire(ctx, 1); err != nil {
		return false, hint, err
	}
	defer g.replayLock.Release(1)
	matched, hint, err = g.replica.Replay(ctx, t)
	if n := len(t.Records); err == nil && matched && n > 0 {
		err = g.service.journal.recordStored(time.Now(), g.replica, t.Epoch, t.Records[n-1].GetSeq())
	}
	return matched, hint, err
}

// Query streams the rows that match the request. Only the region leader and in-sync followers serve
// queries, so the result reflects every acknowledged write.
func (s *Service) Query(request *tsdbpb.QueryRequest, stream grpc.ServerStreamingServer[tsdbpb.QueryResponse]) error {
	r, err := s.replicaForRoute(request.GetRoute())
	if err != nil {
		return toStatus(err)
	}
	if err := s.region(r).confirmUpToDate(stream.Context()); err != nil {
		return toStatus(err)
	}
	// Send the header first to signal that the query was accepted, because the first row may take
	// long.
	if err := stream.SendHeader(nil); err != nil {
		return err
	}
	err = r.Query(stream.Context(), request, func(rows *tsdbpb.RowBatch) error {
		return stream.Send(&tsdbpb.QueryResponse{Rows: rows})
	})
	if errors.Is(err, store.ErrNotFound) {
		err = invalidRouteError(r.Region(), nil, "the replica is not on this datanode")
	}
	return toStatus(err)
}
