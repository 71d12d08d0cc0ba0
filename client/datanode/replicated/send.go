package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// sendTimeout limits one Append, and one part of a snapshot. Keepalive finds dead nodes sooner.
	sendTimeout = 2 * time.Minute
	// minInstallRate is the assumed speed at which a follower loads a snapshot, in bytes per
	// second.
	minInstallRate = 1 << 20
	// maxSearchSteps limits the search for a common entry: the two ends, the follower's applied
	// entry, and the same after a snapshot.
	maxSearchSteps = 8
)

// sender is one call of CatchUp.
type sender struct {
	r    *replica
	conn *grpc.ClientConn
	datanode.Progress
	known followerInfo
}

// CatchUp implements datanode.Replica.
func (r *replica) CatchUp(ctx context.Context, f *datanode.Follower) (ack *datanode.Ack, err error) {
	s, after := sender{r: r, Progress: f.Progress()}, r.LogEnd().Seq
	if s.conn, err = r.s.peers.Get(conns.NodeFromPeer(s.Peer)); err != nil {
		return nil, err
	}
	s.known = r.followers.get(s.Peer.GetId())
	if s.Known {
		after = s.Match.Seq
	} else {
		s.known.recorded = 0
	}
	for range maxSearchSteps {
		resp, err := s.sendEntries(ctx, after)
		if after = resp.GetRetrySequence(); errors.Is(err, sharedlog.ErrNotInLog) || resp.GetNeedsSnapshot() {
			after, err = s.sendSnapshotWhenDue(ctx)
			s.known.recorded = 0
		}
		if err != nil || resp.GetAck() != nil {
			return resp.GetAck(), err
		}
	}
	return nil, errors.New("the logs have no common entry")
}

func (s *sender) sendEntries(ctx context.Context, after uint64) (*datanodepb.AppendResponse, error) {
	request, err := s.newRequest(ctx, after)
	if err != nil {
		return nil, err
	}
	resp := &datanodepb.AppendResponse{}
	err = s.r.s.streams.Invoke(ctx, s.conn, request, resp)
	if err == nil {
		err = s.r.compareWithFollower(s.Progress, resp)
	} else if status.Code(err) == codes.Unavailable && client.Reason(err) == "" {
		err = fmt.Errorf("%w: %w", datanode.ErrDisconnected, err)
	}
	if err != nil {
		return nil, err
	}
	s.known.build = resp.GetBuild()
	s.known.versions = new(datanode.DataVersionsOf(resp.GetDataVersions()))
	if resp.GetAck() == nil {
		return resp, nil
	}
	if !request.Complete && !s.Required {
		s.r.pinLog(sendTimeout)
	}
	if s.known.recorded > 0 && s.known.incarnation != resp.Ack.GetIncarnation() || lacksEarlierOutcomes(request, resp) { // as after a restart
		s.known.recorded = 0
		return &datanodepb.AppendResponse{RetrySequence: resp.Ack.GetLogSequence()}, nil
	}
	s.known.incarnation = resp.Ack.GetIncarnation()
	s.known.recorded = min(request.Outcomes.GetLastSequence(), cmp.Or(resp.GetOutcomes(), request.Outcomes).GetLastSequence())
	s.r.noteFollower(s.Peer.GetId(), s.known)
	return resp, nil
}

// lacksEarlierOutcomes reports whether a follower has not recorded the outcomes in request, because
// it lacks those before them. Its Ack must not count as a confirmation.
func lacksEarlierOutcomes(request *datanodepb.AppendRequest, resp *datanodepb.AppendResponse) bool {
	sent := cmp.Or(request.GetOutcomesWithGaps(), request.GetOutcomes())
	needed := min(sent.GetAfterSequence(), resp.GetAck().GetLogSequence())
	return resp.GetBuild() != "" && !request.GetRecheckOutcomes() && resp.GetOutcomes().GetLastSequence() < needed
}

func (s *sender) newRequest(ctx context.Context, after uint64) (*datanodepb.AppendRequest, error) {
	r := s.r
	if after == 0 && r.s.storage.engine != nil && r.applied().Seq > 0 && !s.Required {
		return nil, sharedlog.ErrNotInLog // so even a small test shows a faulty Scan or Load
	}
	end, throttled := r.LogEnd().Seq, after < s.Backlog
	last, size := end, batchBytes
	if throttled {
		last, size = s.Backlog, r.s.node.CopyLimiter().PartSize(size)
	}
	previous, entries, err := r.readLog(after, last, size)
	if err != nil {
		return nil, err
	}
	last = after + uint64(len(entries))
	unsent := r.history.Slice(s.known.recorded, last)
	request := &datanodepb.AppendRequest{
		Route: s.Route, PreviousEpoch: previous.Epoch, PreviousSequence: after, Entries: entries,
		CommittedSequence: s.Committed, Complete: last == end,
		Outcomes: outcomes.AfterLastGap(unsent), LeaderPrevails: !s.InSync, Build: r.s.build.name,
	}
	if unsent != request.Outcomes {
		request.OutcomesWithGaps = unsent
	}
	if seq := r.systemRefusal.Load(); seq > r.confirmed.Load() && s.InSync && s.known.build == r.s.build.name {
		request.RecheckOutcomes = outcomes.Covers(request.Outcomes, seq)
	}
	if throttled {
		err = r.s.node.CopyLimiter().Wait(ctx, proto.Size(request))
	}
	return request, err
}

// partWriter sends a snapshot in parts. onPart gets the number of bytes so far.
type partWriter struct {
	ctx     context.Context
	send    func(part []byte) error
	limiter *client.CopyLimiter
	onPart  func(sent int64)
	sent    int64
}

func (w *partWriter) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, w.limiter.PartSize(batchBytes)) {
		w.sent += int64(len(part))
		w.onPart(w.sent)
		if err := w.limiter.Wait(w.ctx, len(part)); err != nil {
			return 0, err
		}
		if err := w.send(part); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func sendInstall(stream datanodepb.Replication_InstallClient, request *datanodepb.InstallRequest) error {
	if err := stream.Send(request); !errors.Is(err, io.EOF) {
		return err
	}
	_, err := stream.CloseAndRecv() // it has the follower's error
	return cmp.Or(err, io.ErrClosedPipe)
}

// sendSnapshotWhenDue is sendSnapshot, with pauses for a follower that can't install snapshots.
func (s *sender) sendSnapshotWhenDue(ctx context.Context) (seq uint64, err error) {
	node := s.Peer.GetId()
	if err := cmp.Or(s.checkSnapshotIsUsable(), s.r.followers.checkSnapshotIsDue(node)); err != nil {
		return 0, err
	}
	began := time.Now()
	seq, err = s.sendSnapshot(ctx)
	s.r.followers.noteSnapshot(node, time.Since(began), err)
	return seq, err
}

// sendSnapshot sends the state, and returns its last entry.
func (s *sender) sendSnapshot(ctx context.Context) (seq uint64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(sendTimeout, cancel)
	defer stalled.Stop()
	w := &partWriter{ctx: ctx, onPart: func(sent int64) {
		timeout := sendTimeout + time.Duration(sent/minInstallRate)*time.Second
		stalled.Reset(timeout)
		s.r.pinLog(timeout)
	}}
	if s.Backlog > 0 {
		w.limiter = s.r.s.node.CopyLimiter()
	}
	stream, err := datanodepb.NewReplicationClient(s.conn).Install(ctx)
	if err != nil {
		return 0, err
	}
	if err := sendInstall(stream, &datanodepb.InstallRequest{Route: s.Route}); err != nil {
		return 0, err
	}
	w.send = func(part []byte) error { return sendInstall(stream, &datanodepb.InstallRequest{Data: part}) }
	defer func() { s.r.s.metrics.sentSnapshotBytes.Add(float64(w.sent)) }()
	s.r.pinLog(sendTimeout)
	if seq, err = s.r.backend.writeSnapshot(w); err == nil {
		_, err = stream.CloseAndRecv()
	}
	return seq, err
}

// checkSnapshotIsUsable returns an error if the state is wrong, or has a data version that the
// follower is known to lack.
func (s *sender) checkSnapshotIsUsable() error {
	if b := s.r.blocked.Load(); b != nil && (b.NeedsSnapshot || b.seq == 0) {
		return s.r.checkNotBlocked()
	}
	if s.known.versions == nil {
		return nil
	}
	return s.r.checkReadableBy(*s.known.versions)
}
