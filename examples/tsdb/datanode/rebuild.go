package datanode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// copyChunkBytes is the chunk size for streaming a replica's file.
	copyChunkBytes = 1 << 20
	// maxConcurrentCopies limits how many full replica copies a node sends concurrently.
	maxConcurrentCopies = 2
	// defaultCopyTimeout is how long a follower may take to accept one chunk of a replica copy.
	defaultCopyTimeout = 2 * time.Minute
	// copyRetryDelay is the pause after a failed copy.
	copyRetryDelay = 2 * time.Second
	// minCopyVerifyRate is the assumed minimum speed of a follower's integrity check of a received
	// copy, in bytes per second. It determines the timeout of that check.
	minCopyVerifyRate = 1 << 20
)

// errCopyStalled means that a reachable follower stopped accepting a replica copy, perhaps because
// its disk hangs.
var errCopyStalled = errors.New("the follower takes nothing more of it")

// rebuildFromSnapshot replaces the follower's data with a full copy of the leader's replica. cause
// is the error that prevents log replication. An in-sync or joining follower holds acknowledged
// writes and must not be overwritten, so in that case the method just returns cause.
func (f *sender) rebuildFromSnapshot(ctx context.Context, cause error) error {
	if f.Required {
		return cause
	}
	f.retainLog(f.Committed + 1)
	s, peer := f.region.service, f.Peer
	slots := s.copySlots
	if f.Backlog > 0 {
		slots = s.learnerCopySlots
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	log := s.logger.With("region_id", f.region.replica.Region(), "replica_id", f.Route.GetReplicaId(), "target_node_id", peer.GetId())
	err := f.readSnapshot(ctx, func(file io.Reader) error {
		log.Info("replica is rebuilt from a copy", "reason", cause)
		return f.sendSnapshotFile(ctx, peer, file)
	})
	if err == nil {
		log.Info("replica was rebuilt")
		f.copyErr = nil
		return nil
	}
	if f.copyErr == nil && ctx.Err() == nil {
		log.Warn("the copy of a replica has failed, and is retried", "error", err)
	}
	f.copyErr, f.retryCopyAt = fmt.Errorf("copy: %w", err), time.Now().Add(copyRetryDelay)
	return f.copyErr
}

// readSnapshot calls read with a copy of the replica, in a format that the follower knows.
func (f *sender) readSnapshot(ctx context.Context, read func(io.Reader) error) error {
	r := f.region.replica
	if !r.IsChunked() {
		return r.ReadSnapshot(ctx, read)
	}
	c, err := f.region.service.peerClient(f.Peer)
	if err != nil {
		return err
	}
	asking, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	switch follower, err := c.Status(asking, &tsdbpb.StatusRequest{WithoutReplicas: true}); {
	case err != nil:
		return err
	case follower.GetReadsChunkedFiles():
		return r.ReadSnapshot(ctx, read)
	}
	return r.ReadUnchunkedSnapshot(ctx, read)
}

// retainLog keeps the log from seq on, so that the follower can catch up after a full copy. 0 ends
// that.
func (f *sender) retainLog(seq uint64) {
	g := f.region
	g.mu.Lock()
	defer g.mu.Unlock()
	f.retainFrom.Store(seq)
	from := uint64(0)
	for _, other := range g.senders {
		if seq := other.retainFrom.Load(); seq > 0 && (from == 0 || seq < from) {
			from = seq
		}
	}
	g.replica.PinLogFrom(from)
}

func (f *sender) sendSnapshotFile(ctx context.Context, peer *metasrvpb.Peer, file io.Reader) (err error) {
	c, err := f.region.service.peerClient(peer)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := f.region.service.copyTimeout
	stalls := time.AfterFunc(timeout, func() { cancel(errCopyStalled) })
	defer func() {
		stalls.Stop()
		if err != nil && errors.Is(context.Cause(ctx), errCopyStalled) {
			err = errCopyStalled
		}
	}()
	stream, err := c.Install(ctx)
	if err != nil {
		return err
	}
	var limiter *client.CopyLimiter
	if f.Backlog > 0 {
		limiter = f.region.service.limiter
	}
	sent := 0
	err = stream.Send(&tsdbpb.InstallRequest{Route: tsdbRoute(f.Route)})
	if err == nil {
		err = forEachChunk(file, limiter, func(part []byte) error {
			stalls.Stop()
			if err := limiter.Wait(ctx, len(part)); err != nil {
				return err
			}
			stalls.Reset(timeout)
			sent += len(part)
			return stream.Send(&tsdbpb.InstallRequest{Data: part})
		})
	}
	// Close the stream normally only after success or io.EOF. On other errors the deferred cancel
	// aborts the stream, so that the follower discards the partial copy.
	if err == nil || errors.Is(err, io.EOF) {
		stalls.Reset(timeout + time.Duration(sent/minCopyVerifyRate)*time.Second)
		_, err = stream.CloseAndRecv() // also returns the reason if the follower stopped receiving
	}
	return err
}

// forEachChunk calls fn for each chunk of file, and stops at the first error. Chunks are
// copyChunkBytes long, or shorter if the rate limit is low.
func forEachChunk(file io.Reader, limiter *client.CopyLimiter, fn func(part []byte) error) error {
	buffer := make([]byte, copyChunkBytes)
	for {
		n, err := io.ReadFull(file, buffer[:limiter.PartSize(copyChunkBytes)])
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && !errors.Is(err, io.ErrUnexpectedEOF):
			return err
		}
		if err := fn(buffer[:n]); err != nil {
			return err
		}
	}
}

// Install replaces the local replica with a full copy streamed by the region leader.
func (s *Service) Install(stream grpc.ClientStreamingServer[tsdbpb.InstallRequest, tsdbpb.InstallResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	end, err := s.installSnapshot(stream, first.GetRoute())
	if err != nil {
		return toStatus(err)
	}
	return stream.SendAndClose(&tsdbpb.InstallResponse{End: &tsdbpb.Position{Epoch: end.Epoch, Seq: end.Seq}})
}

func (s *Service) installSnapshot(
	stream grpc.ClientStreamingServer[tsdbpb.InstallRequest, tsdbpb.InstallResponse], route *tsdbpb.Route,
) (end store.Position, err error) {
	r, err := s.lookUpReplica(route)
	if err != nil {
		return end, err
	}
	region, epoch := metasrv.RegionID(route.GetRegionId()), route.GetLeaderEpoch()
	if _, err := s.manager.Follow(stream.Context(), kitRoute(route), func() error { return nil }); err != nil {
		return end, err // refuse an outdated sender before the transfer
	}
	in, err := s.store.ReceiveSnapshot(r)
	if err != nil {
		return end, err
	}
	defer func() { err = errors.Join(err, in.Discard()) }()
	g := s.region(r)
	defer g.copyBytesReceived.Store(0)
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return end, err
		}
		if _, err := in.Write(part.GetData()); err != nil {
			return end, err
		}
		g.copyBytesReceived.Add(uint64(len(part.GetData())))
	}
	if err := in.Check(stream.Context()); err != nil {
		return end, err
	}
	ctx, cancel := context.WithTimeout(stream.Context(), dropTimeout)
	defer cancel()
	var fresh *store.Replica
	_, err = s.manager.Follow(ctx, kitRoute(route), func() (err error) {
		fresh, err = in.Install(ctx, epoch)
		return err
	})
	if current, e := s.store.Replica(region); e == nil && current != r {
		s.removeRegionState(r)
	}
	if errors.Is(err, store.ErrStaleEpoch) {
		return end, invalidRouteError(region, r, err.Error())
	}
	if err != nil {
		return end, err
	}
	s.logger.Info("replica was replaced by a copy of the region leader's", "region_id", region, "replica_id", fresh.ID(),
		"leader_epoch", epoch, "seq", fresh.State().StoredSeq)
	s.registration.Beat()
	return fresh.State().LastPosition(), nil
}
