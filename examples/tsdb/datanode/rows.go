package datanode

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/internal/rowsize"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// maxWriteIDBytes is the longest write id, in bytes.
const maxWriteIDBytes = 64

// maxEarlierWriteIDs limits the lookups for one write.
const maxEarlierWriteIDs = 64

// Write stores rows on all in-sync replicas of a region that this node leads.
func (s *Service) Write(ctx context.Context, request *tsdbpb.WriteRequest) (*tsdbpb.WriteResponse, error) {
	refusal := s.manager.CheckWrite(ctx, kitRoute(request.GetRoute())) // waits for a promotion
	r, err := s.replicaForRoute(request.GetRoute())
	if err != nil {
		return nil, toStatus(err)
	}
	if n := len(request.GetWriteId()); n == 0 || n > maxWriteIDBytes {
		return nil, toStatus(metasrv.InvalidArgument("write_id", "has %d bytes, 1 to %d are allowed", n, maxWriteIDBytes))
	}
	if n := len(request.GetEarlierWriteIds()); n > maxEarlierWriteIDs {
		return nil, toStatus(metasrv.InvalidArgument("earlier_write_ids", "has %d ids, at most %d are allowed", n, maxEarlierWriteIDs))
	}
	if n := proto.Size(request); n > maxWriteBytes {
		return nil, toStatus(metasrv.InvalidArgument("rows", "have %d bytes, at most %d are allowed", n, maxWriteBytes))
	}
	if refusal != nil && request.GetRoute().GetSchemaVersion() > 0 { // the rows may be of a newer schema
		return nil, toStatus(withRouteVersion(refusal, r))
	}
	s.awaitColumns(ctx, r, request.GetRoute(), batch.ColumnNames(request.GetRows()))
	if err := r.BindColumns(request.GetRoute(), request.GetRows()); err != nil {
		return nil, toStatus(err)
	}
	if refusal != nil {
		return nil, toStatus(withRouteVersion(refusal, r))
	}
	response, err := s.region(r).write(ctx, store.Write{
		ID: request.GetWriteId(), EarlierIDs: request.GetEarlierWriteIds(), Rows: request.GetRows(), Guard: request.GetGuard(),
	})
	if err != nil {
		return nil, toStatus(withRouteVersion(err, r))
	}
	if request.GetGuard() == nil && len(response.GetOversizedRows()) > 0 { // the caller doesn't read conflicting_rows
		return nil, toStatus(metasrv.InvalidArgument("rows", "%s", rowsize.ErrTooLarge))
	}
	s.recordWrittenKeys(r.Region(), request.GetRows())
	return response, nil
}

// Replicate stores log records sent by the region leader, in a single transaction.
func (s *Service) Replicate(ctx context.Context, request *tsdbpb.ReplicateRequest) (*tsdbpb.ReplicateResponse, error) {
	r, err := s.lookUpReplica(request.GetRoute())
	if err != nil {
		return nil, toStatus(err)
	}
	route, t := kitRoute(request.GetRoute()), store.LogBatch{
		Epoch: request.GetRoute().GetLeaderEpoch(), EpochStart: request.GetEpochStart(),
		Previous: store.Position{Epoch: request.GetPrevious().GetEpoch(), Seq: request.GetPrevious().GetSeq()},
		Records:  request.GetRecords(), Committed: request.GetCommittedSeq(),
	}
	route.LogSequence = new(t.Previous.Seq + uint64(len(t.Records)))
	var matched bool
	var hint store.Position
	ack, err := s.manager.Follow(ctx, route, func() (err error) {
		for _, record := range t.Records { // Follow has stored the leader's schema
			if err := r.CheckRecord(record.GetRows()); err != nil {
				return err
			}
		}
		if matched, hint, err = r.Replay(ctx, t); !matched || err != nil || len(t.Records) == 0 {
			return err
		}
		return s.journal.recordStored(time.Now(), r, t.Epoch, t.Records[len(t.Records)-1].GetSeq())
	})
	switch {
	case errors.Is(err, store.ErrStaleEpoch) || errors.Is(err, store.ErrNotFound):
		return nil, toStatus(invalidRouteError(r.Region(), r, err.Error()))
	case err != nil:
		return nil, toStatus(withRouteVersion(err, r))
	case !matched:
		return &tsdbpb.ReplicateResponse{Hint: &tsdbpb.Position{Epoch: hint.Epoch, Seq: hint.Seq}}, nil
	}
	return &tsdbpb.ReplicateResponse{
		Matched: true, End: &tsdbpb.Position{Epoch: ack.GetLogEpoch(), Seq: ack.GetLogSequence()},
		Incarnation: ack.GetIncarnation(), SchemaVersion: ack.GetSchemaVersion(), ReadsSparseRows: true, ReadsEmptyRecords: true,
	}, nil
}

// Query streams the rows that match the request. Only the region leader and in-sync followers serve
// queries, so the result reflects every acknowledged write.
func (s *Service) Query(request *tsdbpb.QueryRequest, stream grpc.ServerStreamingServer[tsdbpb.QueryResponse]) error {
	r, verified, err := s.readableReplica(stream.Context(), request.GetRoute())
	if err != nil {
		return toStatus(err)
	}
	if err := s.manager.CheckSchema(stream.Context(), kitRoute(request.GetRoute())); err != nil {
		return toStatus(err)
	}
	if err := s.tableLimiter.AdmitRead(r.Region()); err != nil {
		return toStatus(err)
	}
	s.awaitColumns(stream.Context(), r, request.GetRoute(), batch.QueriedColumns(request))
	var header metadata.MD
	if verified {
		header = metadata.Pairs(routing.UpToDateHeader, "1")
	}
	// Send the header first to signal that the query was accepted, because the first row may take
	// long.
	if err := stream.SendHeader(header); err != nil {
		return err
	}
	returned := 0
	err = r.Query(stream.Context(), request, func(rows *tsdbpb.RowBatch) error {
		returned += int(rows.GetRowCount())
		return stream.Send(&tsdbpb.QueryResponse{Rows: rows})
	})
	if err == nil {
		s.recordQueriedKeys(r.Region(), request, returned)
	}
	if errors.Is(err, store.ErrNotFound) {
		err = invalidRouteError(r.Region(), nil, "the replica is not on this datanode")
	}
	return toStatus(err)
}
