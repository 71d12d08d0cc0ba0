package replicated

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// Append stores entries of the leader. It applies committed ones, except during a snapshot.
func (s *service) Append(ctx context.Context, request *datanodepb.AppendRequest) (resp *datanodepb.AppendResponse, err error) {
	ack, err := s.node.Follow(ctx, request.GetRoute(), func(r *replica) (bytes int, err error) {
		if resp, err = r.storeEntries(request); len(request.GetEntries()) > 0 {
			bytes = proto.Size(request)
		}
		return bytes, err
	})
	if err != nil || resp.Ack == nil {
		return resp, datanode.ToGRPC(err)
	}
	resp.Ack.Incarnation, resp.Ack.SchemaVersion = ack.GetIncarnation(), ack.GetSchemaVersion()
	// The time of Apply says nothing about the storage, so it gets a call that is not timed.
	request.Route.Awaited = false
	_, err = s.node.Follow(ctx, request.GetRoute(), func(r *replica) (int, error) {
		return 0, r.applyCommitted(request, resp.GetAck())
	})
	return resp, datanode.ToGRPC(err)
}

func (r *replica) applyCommitted(request *datanodepb.AppendRequest, stored *datanode.Ack) error {
	if r.compacting.Load() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.applyLocked(min(request.GetCommittedSequence(), stored.GetLogSequence()))
}

// storeEntries works like AppendEntries in Raft.
func (r *replica) storeEntries(request *datanodepb.AppendRequest) (*datanodepb.AppendResponse, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	r.filesMu.Lock()
	defer r.filesMu.Unlock()
	match, entries := datanode.Position{Epoch: request.GetPreviousEpoch(), Seq: request.GetPreviousSequence()}, request.GetEntries()
	end, epoch := r.LogEnd(), request.GetRoute().GetLeaderEpoch()
	if end.Epoch == epoch && end.Seq >= match.Seq { // the whole log is this leader's
		match, entries = end, entries[min(end.Seq-match.Seq, uint64(len(entries))):]
	}
	switch has, err := r.log.has(match); {
	case err != nil:
		return nil, err
	case match.Seq > end.Seq:
		return &datanodepb.AppendResponse{RetrySequence: end.Seq}, nil
	case !has:
		return &datanodepb.AppendResponse{RetrySequence: r.applied.Seq, NeedsSnapshot: match.Seq == r.applied.Seq}, nil
	}
	for ; len(entries) > 0 && match.Seq < end.Seq; entries = entries[1:] { // skip known entries
		next := datanode.Position{Epoch: entries[0].GetEpoch(), Seq: match.Seq + 1}
		if has, err := r.log.has(next); err != nil {
			return nil, err
		} else if !has {
			break
		}
		match = next
	}
	if len(entries) > 0 || request.GetComplete() {
		if match.Seq < r.applied.Seq {
			return &datanodepb.AppendResponse{NeedsSnapshot: true}, nil
		}
		if err := r.log.replaceAfter(match, entries); err != nil {
			return nil, err
		}
		match = r.LogEnd()
	}
	if match == r.LogEnd() {
		r.matchedEpoch = epoch
	}
	ack := &datanode.Ack{LogEpoch: match.Epoch, LogSequence: match.Seq}
	return &datanodepb.AppendResponse{Ack: ack}, nil
}

func (s *service) Install(stream grpc.ClientStreamingServer[datanodepb.InstallRequest, datanodepb.InstallResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	r, err := s.node.Lookup(first.GetRoute())
	if err != nil {
		return datanode.ToGRPC(err)
	}
	err = r.withTempSnapshot(func(w io.Writer) error {
		for {
			part, err := stream.Recv()
			if err == nil {
				_, err = w.Write(part.GetData())
			} else if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
		}
	}, func(path string) error {
		return readSnapshot(path, func(header *datanodepb.SnapshotHeader, _ io.Reader) error {
			_, err := s.node.Follow(stream.Context(), first.GetRoute(), func(r *replica) (int, error) {
				return 0, r.install(path, header.GetSequence(), first.GetRoute().GetLeaderEpoch())
			})
			return err
		})
	})
	if err != nil {
		return datanode.ToGRPC(err)
	}
	return stream.SendAndClose(&datanodepb.InstallResponse{})
}

// install replaces the state by a snapshot that ends with entry seq, from the leader of epoch.
func (r *replica) install(path string, seq, epoch uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if end := r.LogEnd(); end.Seq >= seq && (r.matchedEpoch == epoch || end.Epoch == epoch) {
		return nil // a late snapshot must not remove acknowledged entries
	}
	if r.applied.Seq >= seq {
		r.s.logger.Error("the region leader lacks writes that this replica has applied", "region_id", r.info.Region, "applied", r.applied.Seq)
	}
	err := r.replaceSnapshot(path)
	if err == nil {
		err = r.loadSnapshot()
	}
	if err != nil { // the files and the memory may disagree until a restart
		err = errors.Join(fmt.Errorf("install a snapshot of region %s: %w", r.info.Region, err), r.closeMachine(), r.log.db.Close())
		r.s.fail(err)
	}
	return err
}
