package replicated

import (
	"context"
	"errors"
	"fmt"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// Append stores entries of the leader, and applies committed ones.
func (s *service) Append(ctx context.Context, request *datanodepb.AppendRequest) (resp *datanodepb.AppendResponse, err error) {
	var r *replica
	ack, err := s.node.Follow(ctx, request.GetRoute(), func(found *replica) (bytes int, err error) {
		for _, e := range request.GetEntries() {
			bytes += sharedlog.EntrySize(e)
		}
		if r, err = found, found.checkNotHanging(); err == nil {
			resp, err = r.storeEntries(request)
		}
		return bytes, err
	})
	if err != nil || resp.Ack == nil {
		return resp, datanode.ToGRPC(err)
	}
	resp.Ack.Incarnation, resp.Ack.SchemaVersion = ack.GetIncarnation(), ack.GetSchemaVersion()
	if err := r.applySome(); err != nil {
		return nil, datanode.ToGRPC(err)
	}
	r.compareWithLeader(request, resp)
	return resp, nil
}

// storeEntries works like AppendEntries in Raft.
func (r *replica) storeEntries(request *datanodepb.AppendRequest) (*datanodepb.AppendResponse, error) {
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	match, entries := datanode.Position{Epoch: request.GetPreviousEpoch(), Seq: request.GetPreviousSequence()}, request.GetEntries()
	end, epoch, committed := r.LogEnd(), request.GetRoute().GetLeaderEpoch(), max(r.committed.Load(), r.applied().Seq)
	if end.Epoch == epoch && end.Seq >= match.Seq { // the whole log is this leader's
		match, entries = end, entries[min(end.Seq-match.Seq, uint64(len(entries))):]
	}
	switch {
	case match.Seq > end.Seq:
		return &datanodepb.AppendResponse{RetrySequence: end.Seq}, nil
	case match != end && !r.log.Has(match):
		return &datanodepb.AppendResponse{RetrySequence: committed, NeedsSnapshot: match.Seq == committed}, nil
	}
	for ; len(entries) > 0 && match.Seq < end.Seq; entries = entries[1:] { // skip known entries
		next := datanode.Position{Epoch: entries[0].GetEpoch(), Seq: match.Seq + 1}
		if !r.log.Has(next) {
			break
		}
		match = next
	}
	if len(entries) > 0 || request.GetComplete() {
		if match.Seq < committed {
			return &datanodepb.AppendResponse{NeedsSnapshot: true}, nil
		}
		if err := r.log.Append(match, entries); err != nil {
			return nil, err
		}
		match = r.LogEnd()
	}
	if match == r.LogEnd() {
		r.matchedEpoch = epoch
	}
	r.committed.Store(max(committed, min(request.GetCommittedSequence(), match.Seq)))
	return &datanodepb.AppendResponse{Ack: &datanode.Ack{LogEpoch: match.Epoch, LogSequence: match.Seq}}, nil
}

// installReader reads the data of an Install stream.
type installReader struct {
	stream datanodepb.Replication_InstallServer
	part   []byte
}

func (r *installReader) Read(p []byte) (int, error) {
	for len(r.part) == 0 {
		request, err := r.stream.Recv()
		if err != nil {
			return 0, err
		}
		r.part = request.GetData()
	}
	n := copy(p, r.part)
	r.part = r.part[n:]
	return n, nil
}

// Install receives a snapshot. The replica keeps its state until the snapshot is complete.
func (s *service) Install(stream datanodepb.Replication_InstallServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	r, err := s.node.Lookup(first.GetRoute())
	if err != nil {
		return datanode.ToGRPC(err)
	}
	err = r.backend.readSnapshot(&installReader{stream: stream}, func(seq uint64, replace func() error) error {
		_, err := s.node.Follow(stream.Context(), first.GetRoute(), func(*replica) (int, error) {
			return 0, r.withTurn(func() error { return r.install(seq, first.GetRoute().GetLeaderEpoch(), replace) })
		})
		return err
	})
	if err != nil {
		return datanode.ToGRPC(err)
	}
	return stream.SendAndClose(&datanodepb.InstallResponse{})
}

// install replaces the state by a snapshot that ends with entry seq, from the leader of epoch.
func (r *replica) install(seq, epoch uint64, replace func() error) error {
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	if end := r.LogEnd(); end.Seq >= seq && (r.matchedEpoch == epoch || end.Epoch == epoch) {
		return nil // a late snapshot must not remove acknowledged entries
	}
	if applied := r.applied().Seq; applied >= seq {
		r.logger.Error("the region leader lacks writes that this replica has applied", "applied", applied)
	}
	err := replace()
	if err == nil {
		err = errors.Join(r.alignLog(), r.lastHash.store(datanode.StateHash{}))
	}
	if err != nil { // the files and the memory may disagree until a restart
		return r.fail(fmt.Errorf("install a snapshot: %w", err))
	}
	r.s.metrics.installedSnapshots.Inc()
	return nil
}
