package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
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
	// maxSearchSteps limits the search for a common entry: the two ends, the follower's applied
	// entry or the one that is kept for it, and the same after a snapshot.
	maxSearchSteps = 10
	// Entries of up to smallCatchUpBytes need no place in the follower's queue. A place is given up
	// after maxAdmissionTime, so that a region that never catches up keeps no other one waiting.
	smallCatchUpBytes, maxAdmissionTime = 64 << 10, 10 * time.Second
)

// sender is one call of CatchUp or SendBatch.
type sender struct {
	r    *replica
	conn *grpc.ClientConn
	datanode.Progress
	known followerInfo
	// lag is nil for a batch.
	lag *lag
}

// CatchUp implements datanode.Replica.
func (r *replica) CatchUp(ctx context.Context, f *datanode.Follower) (ack *datanode.Ack, err error) {
	s, after := sender{r: r, Progress: f.Progress()}, r.LogEnd().Seq
	if s.conn, err = r.s.peers.Get(conns.NodeFromPeer(s.Peer)); err != nil {
		return nil, err
	}
	s.known = r.followers.get(s.Peer.GetId())
	s.lag = r.followers.lagOf(ctx, f)
	if s.Known {
		after = s.Match.Seq
	} else {
		s.known.recorded = 0
	}
	if s.Required {
		s.lag.snapshots = snapshotBackoff{}
	}
	ack, err = s.catchUp(ctx, after)
	s.lag.keepsUp = err == nil && ack.GetLogSequence() >= s.Route.GetLogSequence()
	if err != nil || s.lag.keepsUp || s.Required {
		s.lag.endAdmission()
	}
	return ack, err
}

// catchUp searches for a common entry, beginning with after, and sends what follows it.
func (s *sender) catchUp(ctx context.Context, after uint64) (*datanode.Ack, error) {
	for range maxSearchSteps {
		resp, err := s.sendEntries(ctx, after, math.MaxUint64)
		if errors.Is(err, sharedlog.ErrNotInLog) || resp.GetNeedsSnapshot() {
			s.lag.endAdmission()
			after, err = s.sendSnapshotWhenDue(ctx)
			s.known.recorded = 0
		} else if err == nil && resp.GetAck() == nil {
			after = s.nextGuess(after, resp.GetRetrySequence())
		}
		if err != nil || resp.GetAck() != nil {
			return resp.GetAck(), err
		}
	}
	return nil, errors.New("the logs have no common entry")
}

// nextGuess returns the entry to try after a follower has refused tried. A restarted follower with
// a stale tail goes back to its checkpoint, although it has the entries that it had acknowledged.
func (s *sender) nextGuess(tried, retry uint64) uint64 {
	if kept := s.r.keptForFollower(s.Route); retry < kept && kept < tried {
		return kept
	}
	return retry
}

// admitEntries waits until the follower has the memory for a request with that many bytes of
// entries. The requests of a follower that keeps up are ordinary replication.
func (s *sender) admitEntries(ctx context.Context, bytes int, complete bool) (err error) {
	if s.lag.keepsUp && complete || bytes <= smallCatchUpBytes {
		return nil
	}
	if a := s.lag.admission; a != nil && bytes <= 2*a.bytes && time.Since(a.began) < maxAdmissionTime {
		return nil
	}
	s.lag.endAdmission()
	s.lag.admission, err = s.awaitAdmission(ctx, bytes, false)
	return err
}

// sendEntries sends one request with entries that follow entry after, up to limit at most.
func (s *sender) sendEntries(ctx context.Context, after, limit uint64) (*datanodepb.AppendResponse, error) {
	request, err := s.newRequest(ctx, after, limit)
	if err != nil {
		return nil, err
	}
	resp, err := s.invoke(ctx, request)
	if err == nil {
		err = s.r.compareWithFollower(s.Progress, resp)
	} else if status.Code(err) == codes.Unavailable && client.Reason(err) == "" {
		err = fmt.Errorf("%w: %w", datanode.ErrDisconnected, err)
	}
	if err != nil {
		return nil, err
	}
	if !s.Required && len(request.GetEntries()) > 0 {
		s.r.s.metrics.sentCatchUpBytes.Add(float64(proto.Size(request)))
	}
	s.known.build = resp.GetBuild()
	s.known.versions = new(datanode.DataVersionsOf(resp.GetDataVersions()))
	if resp.GetAck() == nil {
		return resp, nil
	}
	s.r.keepForFollower(s.Route, resp.GetAck().GetLogSequence())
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

func (s *sender) newRequest(ctx context.Context, after, limit uint64) (*datanodepb.AppendRequest, error) {
	r := s.r
	if after == 0 && r.s.storage.engine != nil && r.applied().Seq > 0 && s.Backlog > 0 {
		return nil, sharedlog.ErrNotInLog // so even a small test shows a faulty Scan or Load
	}
	end, throttled := r.LogEnd().Seq, after < s.Backlog
	last, size := min(end, limit), batchBytes
	if throttled {
		last, size = s.Backlog, r.s.node.CopyLimiter().PartSize(size)
	}
	if !s.Required {
		bytes := r.log.ReadBytes(after, last, size)
		if err := s.admitEntries(ctx, bytes, last == end && r.log.ReadBytes(after, last, bytes+1) == bytes); err != nil {
			return nil, err
		}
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
		ReplicatedSequence: new(r.retention.replicatedSeq.Load()),
	}
	if !s.InSync { // while an eligible replica is down, a new leader commits nothing itself
		request.CommittedSequence = max(s.Committed, r.committed.Load())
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
