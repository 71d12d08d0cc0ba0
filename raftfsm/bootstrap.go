package raftfsm

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// How often a member without data tries to bootstrap or join its cluster.
const (
	bootstrapInterval = 100 * time.Millisecond
	joinInterval      = 500 * time.Millisecond
	// waitingLogInterval is how often such a member logs what it waits for.
	waitingLogInterval = 10 * time.Second
)

// bootstrap brings a member without data into a cluster. The member either creates a new cluster
// with the other initial members, or joins an existing cluster.
type bootstrap struct {
	cfg     *Config
	log     *slog.Logger
	applied *fsm.Applied
	store   *logstore.Store
	disk    *disk.Space
	file    *memberFile
	life    *lifecycle
	self    *localMember
	group   *raftGroup
	peers   *peerClient

	// admitted means that other members may send raft messages to this member.
	admitted atomic.Bool
	// waiting says what a member without data waits for.
	waiting atomic.Pointer[string]
	// callerAddrs are the raft addresses of members that dialled this member before it was
	// admitted. mu guards them, and wake signals each such attempt.
	mu          sync.Mutex
	callerAddrs []string
	wake        chan struct{}
	// singleSince is when this member began to bootstrap a single-member cluster.
	singleSince time.Time
}

// start lets a member without data bootstrap or join the cluster that it is configured for. It
// returns an error if the member must not take part. If the member has to wait for other members,
// start returns nil and goes on in the background.
func (bs *bootstrap) start(ctx context.Context) error {
	if bs.cfg.InitialClusterState == ClusterExisting {
		return bs.startWith(ctx, bs.tryJoin, joinInterval)
	}
	return bs.startWith(ctx, bs.tryCreate, bootstrapInterval)
}

// startWith calls try once. If this member has to wait for other members, startWith repeats the
// call in the background.
func (bs *bootstrap) startWith(ctx context.Context, try func(context.Context) (string, error), interval time.Duration) error {
	waiting, err := try(ctx)
	if err != nil || waiting == "" {
		return err
	}
	bs.life.raftCallers.Go(func() { bs.retry(bs.life.ctx, try, interval, waiting) })
	return nil
}

// retry calls try until the member takes part, try returns an error, or ctx ends. It
// regularly logs what the member waits for.
func (bs *bootstrap) retry(ctx context.Context, try func(context.Context) (string, error), interval time.Duration, waiting string) {
	var logged string
	var loggedAt time.Time
	for {
		now := waiting
		bs.waiting.Store(&now)
		if waiting != logged || time.Since(loggedAt) >= waitingLogInterval {
			bs.log.Info("this member waits", "for", waiting)
			logged, loggedAt = waiting, time.Now()
		}
		select {
		case <-time.After(interval):
		case <-bs.wake:
		case <-ctx.Done():
			return
		}
		next, err := try(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			bs.life.fail(err)
			return
		case next == "":
			bs.waiting.Store(nil)
			return
		}
		waiting = next
	}
}

// prepare checks, before raft starts, whether the member may start with its options. hasData says
// whether raft finds a state. prepare reports whether an earlier bootstrap was interrupted.
func (bs *bootstrap) prepare(hasData bool) (interrupted bool, err error) {
	switch {
	case hasData: // the options for a new member are ignored
		interrupted, err = bs.resetInterrupted()
	case bs.cfg.InitialClusterState == "":
		err = ErrClusterStateNeeded
	case bs.cfg.InitialClusterState == ClusterNew:
		err = bs.cfg.validateInitialCluster()
	}
	bs.admitted.Store(hasData && err == nil)
	return interrupted, err
}

// resume is like start, but continues an interrupted bootstrap.
func (bs *bootstrap) resume(ctx context.Context) error {
	return bs.startWith(ctx, bs.tryResume, bootstrapInterval)
}

// isAdmitted reports whether other members may send raft messages to this member.
func (bs *bootstrap) isAdmitted() bool { return bs.admitted.Load() }

// waitingFor returns what a member without data waits for, or "".
func (bs *bootstrap) waitingFor() string { return valueOf(bs.waiting.Load()) }

// addToHistory adds the nonces of the bootstrap to the response to a history request.
func (bs *bootstrap) addToHistory(r *peerpb.HistoryRequest, response *peerpb.HistoryResponse) {
	bs.file.view(func(f *memberFile) {
		switch {
		case len(f.InitialNonces) > 0:
			nonce, isInitial := f.InitialNonces[r.GetMemberId()]
			response.ClusterId, response.Nonce = cmp.Or(response.ClusterId, f.ClusterID), f.Nonce // the cluster may have been bootstrapped just now
			response.FoundedWith = isInitial && r.GetNonce() == nonce
			response.Known = response.Known || isInitial && r.GetNonce() != nonce
		case bs.cfg.InitialClusterState == ClusterNew && !bs.admitted.Load() && response.ClusterId == 0:
			response.Nonce, response.Founders = f.Nonce, bs.initialMembers()
		}
	})
}

// knownPeers returns all other members. A member that was added but has no state yet doesn't know
// them. It uses seedAddrs, because it may have been removed already.
func (bs *bootstrap) knownPeers() []Server {
	var others []Server
	servers := bs.group.configuration().Servers
	for _, s := range servers {
		if string(s.ID) != bs.cfg.MemberID {
			others = append(others, Server{ID: string(s.ID), RaftAddr: string(s.Address)})
		}
	}
	if len(servers) == 0 {
		for _, addr := range bs.seedAddrs() {
			others = append(others, Server{RaftAddr: addr})
		}
	}
	return others
}
