package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/datanode/internal/copyqueue"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// The pause after a snapshot begins at minFetchPause, and grows by fetchBackoffFactor with each
	// further one. It begins anew with another build on the leader, or after twice maxFetchPause.
	minFetchPause      = 4 * time.Second
	maxFetchPause      = time.Hour
	fetchBackoffFactor = 4
)

// fetchBackoff keeps a replica from copying its region for each write that its program refuses.
type fetchBackoff struct {
	mu          sync.Mutex
	lastAt      time.Time
	pause       time.Duration
	leaderBuild *string
}

func (f *fetchBackoff) isDue(leaderBuild *string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return leaderBuild != f.leaderBuild || time.Since(f.lastAt) >= f.pause
}

// count records a snapshot that has ended, with any result.
func (f *fetchBackoff) count(leaderBuild *string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if leaderBuild != f.leaderBuild || time.Since(f.lastAt) > 2*maxFetchPause {
		f.pause = 0
	}
	f.pause = min(max(minFetchPause, fetchBackoffFactor*f.pause), maxFetchPause)
	f.lastAt = time.Now()
	f.leaderBuild = leaderBuild
}

// wantsSnapshot reports whether the replica is blocked, and should ask its leader for a snapshot
// now.
func (r *replica) wantsSnapshot() bool {
	b := r.blocked.Load()
	return b != nil && b.NeededDataVersion <= max(1, r.s.build.versions.Highest) && r.fetches.isDue(r.leaderBuild.Load())
}

// fetchSnapshot replaces the state of a blocked follower by the leader's. The follower stores
// entries meanwhile, so it stays in sync.
func (r *replica) fetchSnapshot() {
	ctx, cancel := r.whileServing(context.Background())
	defer cancel()
	release, err := r.admitSnapshot(ctx, 0, copyqueue.Forever)
	if err != nil {
		return // the next round of the upkeep asks again
	}
	defer release()
	stream, err := r.startFetch(ctx)
	if err != nil {
		return
	}
	stalled := time.AfterFunc(sendTimeout, cancel)
	defer stalled.Stop()
	first, err := stream.Recv()
	if err != nil {
		r.logger.Debug("the region leader has sent no snapshot", "error", err)
		return
	}
	defer r.fetches.count(r.leaderBuild.Load())
	next := func() ([]byte, error) {
		if part := first; part != nil {
			first = nil
			return part.GetData(), nil
		}
		stalled.Reset(sendTimeout)
		defer stalled.Stop() // the node's limit may delay the next call
		part, err := stream.Recv()
		return part.GetData(), err
	}
	stalled.Stop()
	err = r.receiveSnapshot(ctx, next, func(end datanode.Position, replace func() error) error {
		return r.withTurn(func() error { return r.installFetched(end, replace) })
	})
	if err != nil && ctx.Err() == nil {
		r.logger.Warn("the blocked replica has not installed the region leader's snapshot", "error", err)
	}
}

func (r *replica) startFetch(ctx context.Context) (datanodepb.Replication_FetchClient, error) {
	config := r.s.node.State(r.info.Region).Config
	blocked := r.blocked.Load()
	i := slices.IndexFunc(config.GetReplicas(), func(c *metasrvpb.ReplicaConfig) bool { return c.GetReplicaId() == config.GetLeaderReplicaId() })
	if blocked == nil || i < 0 || config.GetLeaderReplicaId() == uint64(r.info.ID) {
		return nil, errors.New("no other replica leads the region")
	}
	leader := config.GetReplicas()[i]
	conn, err := r.s.peers.Get(conns.NodeFromPeer(leader.GetPeer()))
	if err != nil {
		return nil, err
	}
	route := &datanode.Route{
		ClusterId: r.s.node.Self().Cluster(), NodeId: leader.GetPeer().GetId(), RegionId: uint64(r.info.Region), ReplicaId: leader.GetReplicaId(),
		Stamp: r.s.node.IncarnationStamp(),
	}
	request := &datanodepb.FetchRequest{Route: route, Sequence: blocked.seq, DataVersions: r.s.build.versions.Proto()}
	return datanodepb.NewReplicationClient(conn).Fetch(ctx, request)
}

// installFetched replaces the state by a snapshot that ends with an entry of the log. The log stays
// as it is, so the leader's epoch doesn't matter.
func (r *replica) installFetched(end datanode.Position, replace func() error) error {
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	r.setInstalling(true)
	defer r.setInstalling(false)
	if !r.unblocks(end) {
		return fmt.Errorf("the snapshot up to entry %d doesn't fit the log, or is no longer needed", end.Seq)
	}
	return r.replaceState(replace)
}

// unblocks reports whether a snapshot up to end helps a blocked replica, and leaves its log alone.
func (r *replica) unblocks(end datanode.Position) bool {
	b := r.blocked.Load()
	return b != nil && end.Seq >= b.seq && r.log.Has(end)
}

// Fetch sends a current snapshot to a blocked follower.
func (s *service) Fetch(request *datanodepb.FetchRequest, stream datanodepb.Replication_FetchServer) error {
	r, err := s.node.Lookup(request.GetRoute())
	if err != nil {
		return datanode.ToGRPC(err)
	}
	release, err := r.enqueue(stream.Context(), copyqueue.Outgoing, 0, copyqueue.Forever)
	if err != nil {
		return datanode.ToGRPC(err)
	}
	context.AfterFunc(stream.Context(), release) // also if the program hangs
	if err := r.prepareFetch(request); err != nil {
		return datanode.ToGRPC(err)
	}
	w := &partWriter{ctx: stream.Context(), send: func(part []byte) error { return stream.Send(&datanodepb.FetchResponse{Data: part}) }}
	_, err = r.backend.writeSnapshot(w)
	s.metrics.sentSnapshotBytes.Add(float64(w.sent))
	return datanode.ToGRPC(err)
}

func (r *replica) prepareFetch(request *datanodepb.FetchRequest) error {
	if r.applied().Seq < request.GetSequence() {
		return metasrv.ErrNotReady.With("region %s has not applied entry %d yet", r.info.Region, request.GetSequence())
	}
	if err := cmp.Or(r.checkNotBlocked(), r.checkReadableBy(datanode.DataVersionsOf(request.GetDataVersions()))); err != nil {
		return err
	}
	return r.updateSnapshot()
}

// updateSnapshot makes sure that backend.writeSnapshot has all applied entries.
func (r *replica) updateSnapshot() error {
	if r.s.storage.engine == nil && r.checkpointSeq.Load() < r.applied().Seq { // a StateMachine sends its file
		return r.backend.checkpoint()
	}
	return nil
}

// checkReadableBy returns an error if a peer's program could not use a snapshot of the state.
func (r *replica) checkReadableBy(versions datanode.DataVersions) error {
	if version := r.current.Load().version; version != 0 && !versions.Supports(version) {
		return metasrv.ErrNotReady.With("region %s has data version %d, but the follower's program supports %s", r.info.Region, version, versions)
	}
	return nil
}
