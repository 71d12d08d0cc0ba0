package datanode

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// confirmTimeout limits how long a query waits for other datanodes to confirm that the local
// replica is up to date.
const confirmTimeout = time.Second

// errUnverified means that the region leader counts a follower as in sync, but runs a release that
// doesn't name its whole committed position.
var errUnverified = errors.New("the region leader names no committed epoch")

// readableReplica is the read barrier. It returns the replica of route if it had every acknowledged
// row at some point during the call. The replica's own state is no proof, because a paused or
// partitioned replica may unknowingly have lost its leadership or in-sync status.
//
// verified is false if a follower couldn't compare its log with the leader's log.
func (s *Service) readableReplica(ctx context.Context, route *tsdbpb.Route) (r *store.Replica, verified bool, err error) {
	r, err = s.replicaForRoute(route)
	if err != nil {
		return nil, false, err
	}
	if r.State().Leads() {
		_, err := s.manager.ReadIndex(ctx, kitRoute(route), 0)
		return r, true, withRouteVersion(err, r)
	}
	g := s.region(r)
	err = g.readBarrier.awaitNextRun(ctx, s, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
		defer cancel()
		return g.confirmInSyncWithLeader(ctx)
	})
	if errors.Is(err, errUnverified) {
		return r, false, nil
	}
	return r, true, err
}

// confirmInSyncWithLeader asks the region leader to confirm that this replica has every
// acknowledged row.
func (g *region) confirmInSyncWithLeader(ctx context.Context) error {
	r := g.replica
	state := r.State()
	if state.Role != followerRole || !state.InSync(r.ID()) {
		return invalidRouteError(r.Region(), r, "the replica on this datanode is not in sync")
	}
	for _, c := range state.Config.GetReplicas() {
		if c.GetReplicaId() == state.Config.GetLeaderReplicaId() && state.Config.GetLeaderEpoch() == state.LeaderEpoch {
			route := &tsdbpb.Route{
				RegionId: uint64(r.Region()), ReplicaId: c.GetReplicaId(), LeaderEpoch: state.LeaderEpoch, Stamp: g.service.manager.IncarnationStamp(),
			}
			resp, err := g.service.sendConfirmRequest(ctx, c.GetPeer(), &tsdbpb.ConfirmRequest{Route: route, ReaderReplicaId: uint64(r.ID())})
			if err != nil {
				return err
			}
			return g.checkHasCommittedWrites(ctx, resp)
		}
	}
	return statusErrorWithReason(status.Newf(codes.Unavailable, "region %s: this node does not know yet which node leads it in epoch %d",
		r.Region(), state.LeaderEpoch), "LEADER_UNKNOWN")
}

// checkHasCommittedWrites returns an error if the local log lacks committed writes. This happens if
// the disk was restored from an older copy, or if a new region leader has not replicated a write
// yet.
func (g *region) checkHasCommittedWrites(ctx context.Context, leader *tsdbpb.ConfirmResponse) error {
	committed := store.Position{Epoch: leader.GetCommittedEpoch(), Seq: leader.GetCommittedSeq()}
	own, err := positionUpTo(ctx, g.replica, committed.Seq)
	switch {
	case err != nil:
		return err
	case own.Seq == committed.Seq && leader.CommittedEpoch == nil:
		return errUnverified
	case own != committed:
		return statusErrorWithReason(status.Newf(codes.Unavailable, "region %s: the replica on this datanode lacks write %d, which may be "+
			"acknowledged: it is being brought up to date", g.replica.Region(), committed.Seq), "SET_BACK")
	}
	return nil
}

// positionUpTo returns the position of write seq in r's log, or the end of a shorter log.
func positionUpTo(ctx context.Context, r *store.Replica, seq uint64) (store.Position, error) {
	end := r.State().LastPosition()
	if end.Seq <= seq {
		return end, nil
	}
	return r.LastCommonPosition(ctx, store.Position{Epoch: end.Epoch, Seq: seq})
}

func (s *Service) sendConfirmRequest(ctx context.Context, peer *metasrvpb.Peer, request *tsdbpb.ConfirmRequest) (*tsdbpb.ConfirmResponse, error) {
	c, err := s.peerClient(peer)
	if err != nil {
		return nil, err
	}
	resp, err := c.Confirm(ctx, request)
	if err != nil {
		region, replica := metasrv.RegionID(request.GetRoute().GetRegionId()), request.GetRoute().GetReplicaId()
		return nil, statusErrorWithReason(status.Newf(codes.Unavailable, "region %s: replica %d on node %d at %s: %s",
			region, replica, peer.GetId(), peer.GetAddr(), status.Convert(err).Message()), "NOT_CONFIRMED")
	}
	return resp, nil
}

// Confirm confirms the leader epoch for another datanode that is about to serve a query.
func (s *Service) Confirm(ctx context.Context, request *tsdbpb.ConfirmRequest) (*tsdbpb.ConfirmResponse, error) {
	r, err := s.replicaForRoute(request.GetRoute())
	if err != nil {
		return nil, toStatus(err)
	}
	if request.GetReaderReplicaId() == 0 {
		return &tsdbpb.ConfirmResponse{}, nil
	}
	index, err := s.manager.ReadIndex(ctx, kitRoute(request.GetRoute()), metasrv.ReplicaID(request.GetReaderReplicaId()))
	if err != nil {
		return nil, toStatus(withRouteVersion(err, r))
	}
	committed, err := positionUpTo(ctx, r, index)
	if err != nil {
		return nil, toStatus(err)
	}
	return &tsdbpb.ConfirmResponse{CommittedSeq: index, CommittedEpoch: &committed.Epoch}, nil
}

// checkBatcher lets concurrent callers share one run of a check. Unlike singleflight, a caller only
// receives the result of a run that started after its call.
type checkBatcher struct {
	mu      sync.Mutex
	next    *sharedCheckResult
	running bool
}

type sharedCheckResult struct {
	done chan struct{}
	err  error
}

// awaitNextRun waits for the next shared run of the check, and returns its result.
func (r *checkBatcher) awaitNextRun(ctx context.Context, s *Service, check func(context.Context) error) error {
	r.mu.Lock()
	if r.next == nil {
		r.next = &sharedCheckResult{done: make(chan struct{})}
	}
	mine := r.next
	if !r.running {
		if !s.spawn(func() { r.run(s.ctx, check) }) {
			r.mu.Unlock()
			return status.Error(codes.Unavailable, "the datanode is stopping")
		}
		r.running = true
	}
	r.mu.Unlock()
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *checkBatcher) run(ctx context.Context, check func(context.Context) error) {
	for {
		r.mu.Lock()
		current := r.next
		r.next = nil
		r.running = current != nil
		r.mu.Unlock()
		if current == nil {
			return
		}
		current.err = check(ctx)
		close(current.done)
	}
}
