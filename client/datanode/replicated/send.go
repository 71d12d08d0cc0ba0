package replicated

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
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

// CatchUp implements datanode.Replica.
func (r *replica) CatchUp(ctx context.Context, f *datanode.Follower) (*datanode.Ack, error) {
	p := f.Progress()
	conn, err := r.s.peers.Get(conns.NodeFromPeer(p.Peer))
	if err != nil {
		return nil, err
	}
	peer, after := datanodepb.NewReplicationClient(conn), r.LogEnd().Seq
	if p.Known {
		after = p.Match.Seq
	}
	for range maxSearchSteps {
		resp, err := r.sendEntries(ctx, peer, p, after)
		if after = resp.GetRetrySequence(); errors.Is(err, errNotInLog) || resp.GetNeedsSnapshot() {
			after, err = r.sendSnapshot(ctx, peer, p)
		}
		if err != nil || resp.GetAck() != nil {
			return resp.GetAck(), err
		}
	}
	return nil, errors.New("the logs have no common entry")
}

// pinLog delays compaction. Otherwise a slow follower could need one snapshot after the other.
func (r *replica) pinLog(d time.Duration) {
	r.pinnedUntil.Store(max(r.pinnedUntil.Load(), time.Now().Add(d).Unix()))
}

func (r *replica) sendEntries(ctx context.Context, peer datanodepb.ReplicationClient, p datanode.Progress, after uint64) (*datanodepb.AppendResponse, error) {
	end, throttled := r.LogEnd().Seq, after < p.Backlog
	last, size := end, batchBytes
	if throttled {
		last, size = p.Backlog, r.s.node.CopyLimiter().PartSize(size)
	}
	previous, entries, err := r.log.read(after, last, size)
	if err != nil {
		return nil, err
	}
	request := &datanodepb.AppendRequest{
		Route: p.Route, PreviousEpoch: previous.Epoch, PreviousSequence: after, Entries: entries,
		CommittedSequence: p.Committed, Complete: after+uint64(len(entries)) == end,
	}
	if throttled {
		if err := r.s.node.CopyLimiter().Wait(ctx, proto.Size(request)); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	resp, err := peer.Append(ctx, request)
	if resp.GetAck() != nil && !request.Complete && !p.Required {
		r.pinLog(sendTimeout)
	}
	return resp, err
}

// sendSnapshot sends the snapshot file, and returns its last entry.
func (r *replica) sendSnapshot(ctx context.Context, peer datanodepb.ReplicationClient, p datanode.Progress) (seq uint64, err error) {
	r.mu.RLock()
	r.filesMu.Lock()
	seq, size := r.snapshotSeq, r.snapshotSize.Load()
	file, err := os.Open(r.snapshotPath())
	r.filesMu.Unlock()
	r.mu.RUnlock()
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(sendTimeout, cancel)
	defer stalled.Stop()
	stream, err := peer.Install(ctx)
	if err != nil {
		return 0, err
	}
	var limiter *client.CopyLimiter
	if p.Backlog > 0 {
		limiter = r.s.node.CopyLimiter()
	}
	timeout := sendTimeout + time.Duration(size/minInstallRate)*time.Second
	for err = stream.Send(&datanodepb.InstallRequest{Route: p.Route}); err == nil; {
		stalled.Reset(timeout)
		r.pinLog(timeout)
		part, n := make([]byte, limiter.PartSize(batchBytes)), 0
		if n, err = file.Read(part); err == nil {
			err = cmp.Or(limiter.Wait(ctx, n), stream.Send(&datanodepb.InstallRequest{Data: part[:n]}))
		}
	}
	if errors.Is(err, io.EOF) { // of the file, or of the stream
		_, err = stream.CloseAndRecv()
	}
	return seq, err
}
