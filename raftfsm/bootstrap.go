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
	// waitingLogInterval is how often a member without data logs what it is waiting for.
	waitingLogInterval = 10 * time.Second
)

// joinWait describes what a member without data waits for. The zero value means nothing.
type joinWait struct {
	reason string
	// command is the command that an operator must run, or "".
	command string
	// memberSilent is true if an initial member doesn't respond.
	memberSilent bool
}

func (w joinWait) String() string {
	if w.command == "" {
		return w.reason
	}
	return w.reason + ". Run: " + w.command
}

// bootstrapper brings a member without data into a cluster. The member either creates a new cluster
// with the other initial members, or joins an existing cluster.
type bootstrapper struct {
	cfg     *Config
	log     *slog.Logger
	applied *fsm.AppliedState
	store   *logstore.Store
	disk    *disk.Space
	file    *memberFile
	life    *lifecycle
	self    *localMember
	group   *raftGroup
	peers   *peerClient

	// admitted is set once this member accepts raft messages from other members.
	admitted atomic.Bool
	// waitReason describes what a member without data is waiting for, or is nil.
	waitReason atomic.Pointer[joinWait]
	// inboundPeerAddrs are the raft addresses of members that dialled this member before it
	// accepted raft messages. mu guards inboundPeerAddrs. wake is signalled on each of these dials.
	mu               sync.Mutex
	inboundPeerAddrs []string
	wake             chan struct{}
	// lastInbound is the latest of these dials, or nil.
	lastInbound atomic.Pointer[inboundContact]
	// singleMemberWaitStart is when this member began to wait for former peers, before
	// bootstrapping a single-member cluster.
	singleMemberWaitStart time.Time
}

// start bootstraps or joins the configured cluster. It returns an error if this member must not
// participate. If other members are not ready yet, start returns nil and retries in the background.
func (bs *bootstrapper) start(ctx context.Context) error {
	switch bs.cfg.InitialClusterState {
	case ClusterAuto:
		bs.startAuto()
		return nil
	case ClusterExisting:
		return bs.startWithRetry(ctx, bs.tryJoin, joinInterval)
	}
	return bs.startWithRetry(ctx, bs.tryCreateCluster, bootstrapInterval)
}

// startWithRetry calls try once. If this member has to wait for other members, startWithRetry
// repeats the call in the background.
func (bs *bootstrapper) startWithRetry(ctx context.Context, try func(context.Context) (joinWait, error), interval time.Duration) error {
	waiting, err := try(ctx)
	if err != nil || waiting.reason == "" {
		return err
	}
	bs.life.raftCallers.Go(func() { bs.retry(bs.life.ctx, try, interval, waiting) })
	return nil
}

// retry calls try until this member is in the cluster, try fails, or ctx is done. It periodically
// logs what the member is waiting for.
func (bs *bootstrapper) retry(ctx context.Context, try func(context.Context) (joinWait, error), interval time.Duration, waiting joinWait) {
	var logged joinWait
	var loggedAt time.Time
	for {
		now := waiting
		bs.waitReason.Store(&now)
		if waiting != logged || time.Since(loggedAt) >= waitingLogInterval {
			bs.log.Info("this member waits", "for", waiting.String())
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
		case next.reason == "":
			bs.waitReason.Store(nil)
			return
		}
		waiting = next
	}
}

// checkBeforeRaftStart validates the bootstrap options before raft starts, and reports whether an
// earlier bootstrap was interrupted. hasData is true if raft state exists on disk.
func (bs *bootstrapper) checkBeforeRaftStart(hasData bool) (interrupted bool, err error) {
	switch {
	case hasData: // the bootstrap options only apply to a member without data
		interrupted, err = bs.resetTermIfInterrupted()
	case bs.cfg.InitialClusterState == "":
		err = ErrClusterStateNeeded
	case bs.cfg.InitialClusterState == ClusterNew:
		err = bs.cfg.validateInitialCluster()
	}
	bs.admitted.Store(hasData && err == nil)
	return interrupted, err
}

// resume is like start, but continues an interrupted bootstrap.
func (bs *bootstrapper) resume(ctx context.Context) error {
	return bs.startWithRetry(ctx, bs.tryResume, bootstrapInterval)
}

// acceptsRaftMessages reports whether other members may send raft messages to this member.
func (bs *bootstrapper) acceptsRaftMessages() bool { return bs.admitted.Load() }

// currentWaitReason returns what a member without data waits for, or the zero value.
func (bs *bootstrapper) currentWaitReason() joinWait { return derefOrZero(bs.waitReason.Load()) }

// fillClusterInfoResponse fills in the bootstrap fields of response: the random id (nonce) of this
// member's data folder, and whether the requester was an initial member.
func (bs *bootstrapper) fillClusterInfoResponse(r *peerpb.HistoryRequest, response *peerpb.HistoryResponse) {
	bs.file.view(func(f *memberFile) {
		switch {
		case len(f.InitialNonces) > 0:
			nonce, isInitial := f.InitialNonces[r.GetMemberId()]
			response.ClusterId, response.Nonce = cmp.Or(response.ClusterId, f.ClusterID), f.Nonce // the cluster may have been bootstrapped just now
			response.FoundedWith = isInitial && r.GetNonce() == nonce
			response.Known = response.Known || isInitial && r.GetNonce() != nonce
			if response.FoundedWith {
				for _, s := range f.InitialServers {
					member := &peerpb.InitialMember{Id: s.ID, RaftAddr: s.RaftAddr, Nonce: f.InitialNonces[s.ID]}
					response.InitialMembers = append(response.InitialMembers, member)
				}
			}
		case bs.admitted.Load() || response.ClusterId != 0:
		case bs.cfg.InitialClusterState == ClusterAuto:
			response.Empty = bs.describeEmptyMember()
		case bs.cfg.InitialClusterState == ClusterNew && bs.cfg.ExpectedClusterID == 0:
			response.Nonce, response.Founders = f.Nonce, bs.initialMembers()
		}
	})
}

// knownPeers returns the other members of the raft configuration. A newly added member has no
// configuration yet and falls back to seedAddrs, so that it can still learn of its own removal.
func (bs *bootstrapper) knownPeers() []Server {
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
