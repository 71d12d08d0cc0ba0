package datanode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// copyBytes is the size of the parts in which a copy is sent.
	copyBytes = 1 << 20
	// maxCopies is how many copies a node sends at the same time.
	maxCopies = 2
	// defaultCopyTimeout is how long a follower may take to accept the next part of a copy.
	defaultCopyTimeout = 2 * time.Minute
	// minCheckRate is the lowest rate at which a follower checks a copy, in bytes per second.
	minCheckRate = 1 << 20
)

// errCopyStalls means that the follower accepts no more data. Its process responds, but its disk
// may hang.
var errCopyStalls = errors.New("the follower takes nothing more of it")

// rebuild replaces the follower's replica by a copy of the leader's replica. why is the reason. A
// replica in the in-sync set is never replaced, because it has every acknowledged write. It must
// leave the set first.
func (f *follower) rebuild(peer *metasrvpb.Peer, why error) error {
	l := f.l
	l.mu.Lock()
	required := f.required()
	if !required {
		// Keep the log from here on until the follower has stored the part after the copy.
		f.retainFrom = l.committed + 1
		l.retainLog()
	}
	l.mu.Unlock()
	if required {
		return why
	}
	s := l.region.service
	slots := s.copySlots
	if f.isLimited() {
		slots = s.learnerCopySlots
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-f.ctx.Done():
		return f.ctx.Err()
	}
	r := l.region.replica
	s.logger.Info("replica is rebuilt from a copy", "region_id", r.Region(), "replica_id", f.id, "target_node_id", peer.GetId(), "reason", why)
	path, err := r.Snapshot(f.ctx)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(path) }() // the next start deletes leftover files
	if err := f.copyTo(peer, path); err != nil {
		return fmt.Errorf("copy: %w", err)
	}
	s.logger.Info("replica was rebuilt", "region_id", r.Region(), "replica_id", f.id, "target_node_id", peer.GetId())
	l.mu.Lock()
	f.known = false // findMatch locates the end of its log
	l.mu.Unlock()
	return nil
}

// retainLog keeps the part of the log that followers need after a copy. It does nothing after the
// end of the leadership. l.mu is held.
func (l *leadership) retainLog() {
	if l.endErr != nil {
		return
	}
	from := uint64(0)
	for _, f := range l.followers {
		if f.retainFrom > 0 && (from == 0 || f.retainFrom < from) {
			from = f.retainFrom
		}
	}
	l.region.replica.Hold(from)
}

func (f *follower) copyTo(peer *metasrvpb.Peer, path string) (err error) {
	c, err := f.l.region.service.peer(peer)
	if err != nil {
		return err
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	ctx, cancel := context.WithCancelCause(f.ctx)
	defer cancel(nil)
	timeout := f.l.region.service.copyTimeout
	stalls := time.AfterFunc(timeout, func() { cancel(errCopyStalls) })
	defer func() {
		stalls.Stop()
		if err != nil && errors.Is(context.Cause(ctx), errCopyStalls) {
			err = errCopyStalls
		}
	}()
	stream, err := c.Install(ctx)
	if err != nil {
		return err
	}
	var limiter *client.CopyLimiter
	if f.isLimited() {
		limiter = f.l.region.service.limiter
	}
	sent := 0
	err = stream.Send(&tsdbpb.InstallRequest{Route: f.route()})
	if err == nil {
		err = eachPart(file, limiter, func(part []byte) error {
			stalls.Stop()
			if err := limiter.Wait(ctx, len(part)); err != nil {
				return err
			}
			stalls.Reset(timeout)
			sent += len(part)
			return stream.Send(&tsdbpb.InstallRequest{Data: part})
		})
	}
	// After another error, the stream is cancelled, because the copy is incomplete.
	if err == nil || errors.Is(err, io.EOF) {
		stalls.Reset(timeout + time.Duration(sent/minCheckRate)*time.Second)
		_, err = stream.CloseAndRecv() // also returns the reason if the follower stopped receiving
	}
	return err
}

// eachPart reads a file to its end and calls fn for each part. A part has copyBytes, or less under
// a low limit. eachPart stops at the first error.
func eachPart(file io.Reader, limiter *client.CopyLimiter, fn func(part []byte) error) error {
	buffer := make([]byte, copyBytes)
	for {
		n, err := io.ReadFull(file, buffer[:limiter.PartSize(copyBytes)])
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

// Install replaces a replica by a copy of the region leader's replica.
func (s *Service) Install(stream grpc.ClientStreamingServer[tsdbpb.InstallRequest, tsdbpb.InstallResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	end, err := s.install(stream, first.GetRoute())
	if err != nil {
		return toStatus(err)
	}
	return stream.SendAndClose(&tsdbpb.InstallResponse{End: &tsdbpb.Position{Epoch: end.Epoch, Seq: end.Seq}})
}

func (s *Service) install(
	stream grpc.ClientStreamingServer[tsdbpb.InstallRequest, tsdbpb.InstallResponse], route *tsdbpb.Route,
) (end store.Position, err error) {
	r, err := s.lookUpReplica(route)
	if err != nil {
		return end, err
	}
	region, epoch := metasrv.RegionID(route.GetRegionId()), route.GetLeaderEpoch()
	state := r.State()
	switch {
	case epoch < state.LeaderEpoch:
		return end, invalidRoute(region, r, "the copy is of an older leader_epoch")
	case state.Leads() && epoch == state.LeaderEpoch:
		return end, invalidRoute(region, r, "the replica on this datanode is no follower")
	}
	in, err := s.store.Receive(r)
	if err != nil {
		return end, err
	}
	defer func() { err = errors.Join(err, in.Discard()) }()
	g := s.region(r)
	defer g.received.Store(0)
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
		g.received.Add(uint64(len(part.GetData())))
	}
	if err := in.Check(stream.Context()); err != nil {
		return end, err
	}
	g.stopLeading(epoch, errHandedOver(g))
	ctx, cancel := context.WithTimeout(stream.Context(), dropTimeout)
	defer cancel()
	fresh, err := in.Install(ctx, epoch)
	if current, e := s.store.Replica(region); e == nil && current != r {
		s.forget(r)
	}
	if errors.Is(err, store.ErrStaleEpoch) {
		return end, invalidRoute(region, r, err.Error())
	}
	if err != nil {
		return end, err
	}
	s.logger.Info("replica was replaced by a copy of the region leader's", "region_id", region, "replica_id", fresh.ID(),
		"leader_epoch", epoch, "seq", fresh.State().StoredSeq)
	s.registration.Beat()
	return fresh.State().End(), nil
}
