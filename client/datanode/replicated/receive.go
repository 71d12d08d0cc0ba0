package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// Append stores entries of the leader, and applies committed ones.
func (s *service) Append(ctx context.Context, request *datanodepb.AppendRequest) (*datanodepb.AppendResponse, error) {
	if request.GetBuild() == "" {
		if err := s.admitLegacyLeader(ctx, request.GetRoute()); err != nil {
			return nil, datanode.ToGRPC(err)
		}
	}
	if len(request.GetEntries()) > 0 || len(request.GetEntriesToStage()) > 0 {
		s.pacer.ShareSync()
	}
	if request.GetRoute().GetStageToken() != 0 {
		return &datanodepb.AppendResponse{}, datanode.ToGRPC(s.stage(ctx, request))
	}
	if request.GetStageId() != 0 && !s.restoreEntries(ctx, request) {
		return &datanodepb.AppendResponse{LacksStagedEntries: true}, nil
	}
	if isPipelined(request) {
		resp, err := s.followBatch(ctx, request)
		return resp, datanode.ToGRPC(err)
	}
	for began := time.Now(); ; {
		resp, err := s.follow(ctx, request)
		if err != nil || resp.GetAck() == nil || resp.GetAck().GetLogSequence() >= lastSequence(request) {
			return resp, datanode.ToGRPC(err)
		}
		// The log has had no room. The replica has learned the commit of its earlier entries, so it
		// can free them.
		if err := s.storage.logs.AwaitRoom(int64(proto.Size(request)), sharedlog.RoomTimeout); err != nil || time.Since(began) > sharedlog.RoomTimeout {
			return nil, datanode.ToGRPC(sharedlog.ErrFull)
		}
	}
}

func (s *service) follow(ctx context.Context, request *datanodepb.AppendRequest) (resp *datanodepb.AppendResponse, err error) {
	var r *replica
	ack, err := s.node.Follow(ctx, request.GetRoute(), func(found *replica) (_ int, err error) {
		r = found
		resp, err = r.receiveInOrder(request)
		return sizeOf(request.GetEntries()), err
	})
	if err != nil || resp.Ack == nil {
		return resp, err
	}
	resp.Ack.Incarnation = ack.GetIncarnation()
	resp.Ack.SchemaVersion = ack.GetSchemaVersion()
	resp.Ack.AcceptsPipelining = ack.GetAcceptsPipelining()
	if s.streamsWrites { // an offer needs the stream
		resp.Ack.StageToken = ack.GetStageToken()
	}
	if err := r.completeAppend(request, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// receive stores the outcomes of a request, and entries, which begin with those of the request.
func (r *replica) receive(request *datanodepb.AppendRequest, entries []*datanodepb.Entry) (*datanodepb.AppendResponse, error) {
	if err := r.checkNotHanging(); err != nil {
		return nil, err
	}
	if err := r.admitEntries(entries); err != nil && r.wantsSnapshot() { // only that shortens its log
		r.fetches.count(r.leaderBuild.Load())
		return &datanodepb.AppendResponse{NeedsSnapshot: true, Build: r.s.build.name, DataVersions: r.s.build.versions.Proto()}, nil
	} else if err != nil {
		return nil, err
	}
	resp, err := r.storeEntries(request, entries)
	if err != nil {
		return nil, err
	}
	resp.Build = r.s.build.name
	resp.DataVersions = r.s.build.versions.Proto()
	if resp.GetAck() == nil {
		return resp, nil
	}
	r.noteReplicated(request)
	return resp, r.adoptLeaderOutcomes(request, resp.GetAck().GetLogSequence())
}

// admitEntries prepares the folder for entries.
func (r *replica) admitEntries(entries []*datanodepb.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	if err := r.checkLogMayGrow(); err != nil {
		return err
	}
	return r.s.storage.noteDataVersion(entries[len(entries)-1].GetDataVersion())
}

// completeAppend applies entries, and adds the recorded outcomes to a response with an Ack.
func (r *replica) completeAppend(request *datanodepb.AppendRequest, resp *datanodepb.AppendResponse) error {
	if err := cmp.Or(r.applySome(), r.syncOutcomes()); err != nil {
		return err
	}
	matched := resp.GetAck().GetLogSequence()
	resp.Outcomes = outcomes.AfterLastGap(r.history.Slice(request.GetOutcomes().GetAfterSequence(), matched))
	if r.blocked.Load() != nil {
		r.log.Evict(matched)
	}
	if request.GetBuild() == "" && r.wantsSnapshot() { // a leader of release 0.4.0 lacks Fetch
		r.fetches.count(r.leaderBuild.Load())
		resp.Ack = nil
		resp.NeedsSnapshot = true
	}
	return nil
}

// storeEntries works like AppendEntries in Raft.
func (r *replica) storeEntries(request *datanodepb.AppendRequest, entries []*datanodepb.Entry) (*datanodepb.AppendResponse, error) {
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	match := datanode.Position{Epoch: request.GetPreviousEpoch(), Seq: request.GetPreviousSequence()}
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
		r.noteEntriesToConfirm(match.Seq, entries)
		err := r.log.TryAppend(match, entries)
		if errors.Is(err, sharedlog.ErrFull) { // the Ack shows that
			err = r.log.TryAppend(match, nil)
		}
		if err != nil {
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

// partReader reads a snapshot that arrives in parts.
type partReader struct {
	next func() ([]byte, error)
	part []byte
}

func (r *partReader) Read(p []byte) (n int, err error) {
	for len(r.part) == 0 {
		if r.part, err = r.next(); err != nil {
			return 0, err
		}
	}
	n = copy(p, r.part)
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
	release, err := r.admitInstall(stream.Context())
	if err != nil {
		return datanode.ToGRPC(err)
	}
	defer release()
	next := func() ([]byte, error) {
		request, err := stream.Recv()
		return request.GetData(), err
	}
	err = r.receiveSnapshot(stream.Context(), next, func(end datanode.Position, replace func() error) error {
		_, err := s.node.Follow(stream.Context(), first.GetRoute(), func(*replica) (int, error) {
			return 0, r.withTurn(func() error { return r.install(end, first.GetRoute().GetLeaderEpoch(), replace) })
		})
		return err
	})
	if err != nil {
		return datanode.ToGRPC(err)
	}
	return stream.SendAndClose(&datanodepb.InstallResponse{})
}

// install replaces the state by a snapshot that ends with the entry end, from the leader of epoch.
func (r *replica) install(end datanode.Position, epoch uint64, replace func() error) error {
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	r.setInstalling(true)
	defer r.setInstalling(false)
	if r.unblocks(end) {
		return r.replaceState(replace)
	}
	if own := r.LogEnd(); own.Seq >= end.Seq && (r.matchedEpoch == epoch || own.Epoch == epoch) {
		return nil // a late snapshot must not remove acknowledged entries
	}
	if applied := r.applied().Seq; applied >= end.Seq {
		r.logger.Error("the region leader lacks writes that this replica has applied", "applied", applied)
	}
	r.history.Reset() // the outcomes may belong to entries that the leader lacks
	return r.replaceState(replace)
}

// replaceState installs a snapshot. The caller has the turn, and holds r.tailMu.
func (r *replica) replaceState(replace func() error) error {
	err := replace()
	blocked := asBlockage(err)
	if err == nil || blocked != nil {
		err = errors.Join(r.alignLog(), r.lastHash.store(datanode.StateHash{}), os.RemoveAll(r.path(divergedFile)))
	}
	if err != nil { // the files and the memory may disagree until a restart
		return r.fail(fmt.Errorf("install a snapshot: %w", err))
	}
	if r.blocked.Swap(blocked) != nil && blocked == nil {
		r.logger.Info("the region leader's snapshot has unblocked the replica")
	}
	r.s.metrics.installedSnapshots.Inc()
	return nil
}
