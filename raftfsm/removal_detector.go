package raftfsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// removalCheckInterval is how often a member asks the others whether it is still a member of the
// cluster. A removed member has to ask, because it gets no more raft messages.
const removalCheckInterval = 2 * time.Second

// MembershipEndedError means that the member must never run again, because it was removed or its
// cluster was restored without it.
type MembershipEndedError string

func (e MembershipEndedError) Error() string { return string(e) }

// removalDetector stops a member that was removed, or whose cluster was restored without it.
type removalDetector struct {
	id        string
	applied   *fsm.AppliedState
	file      *memberFile
	life      *lifecycle
	self      *localMember
	peers     *peerClient
	leader    *leaderState
	members   *membership
	bootstrap *bootstrapper

	// These fields hold the latest values for PeerStatus, or nil.
	unexpectedPeers atomic.Pointer[[]UnexpectedPeer]
	reportedAddrs   atomic.Pointer[[]string]
	silentSince     atomic.Pointer[map[string]time.Time]
}

// run periodically checks whether this member was removed, and stops it if so. On the metasrv
// leader, it also calls recordPendingRemovals.
func (rc *removalDetector) run(ctx context.Context) {
	ticker := time.NewTicker(removalCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if !rc.bootstrap.acceptsRaftMessages() {
			continue
		}
		if l, leads := rc.leader.current(); leads {
			rc.members.recordPendingRemovals(ctx, l)
		}
		if err := rc.check(ctx); err != nil {
			if failed := rc.file.edit(func(f *memberFile) { f.EndReason = err.Error() }); failed != nil {
				err = errors.Join(err, failed)
			}
			rc.life.fail(err)
			return
		}
	}
}

// check returns an MembershipEndedError if a peer reports that this member was removed, or that the
// cluster was restored without it.
func (rc *removalDetector) check(ctx context.Context) error {
	peers := rc.bootstrap.knownPeers()
	var strangers []UnexpectedPeer
	var reported []string
	asked, wasSilent, silent := time.Now(), derefOrZero(rc.silentSince.Load()), map[string]time.Time{}
	for i, resp := range rc.peers.fetchClusterInfos(ctx, peers) {
		if err := rc.checkResponse(resp); err != nil {
			return err
		}
		for _, m := range resp.GetMembers() {
			if resp.GetClusterId() == rc.self.identity().Cluster && resp.GetAppliedIndex() > rc.applied.Index() {
				reported = append(reported, m.GetRaftAddr())
			}
		}
		if s := peers[i]; s.ID != "" && !rc.isPresent(s, resp) {
			silent[s.ID] = cmp.Or(wasSilent[s.ID], asked)
		}
		if s := peers[i]; resp != nil && s.ID != "" && rc.peers.isWrongMember(s, resp) {
			stranger := UnexpectedPeer{At: s, ID: resp.GetMemberId()}
			if rc.self.isOtherCluster(resp.GetClusterId()) {
				stranger.Cluster = resp.GetClusterId()
			}
			if empty := resp.GetEmpty(); empty.GetRaftAddr() == s.RaftAddr {
				stranger.WaitsFor, stranger.Command = empty.GetWaitsFor(), cmp.Or(empty.GetCommand(), awaitJoinCommand)
			}
			strangers = append(strangers, stranger)
		}
	}
	rc.unexpectedPeers.Store(&strangers)
	rc.reportedAddrs.Store(&reported)
	rc.silentSince.Store(&silent)
	return nil
}

// isPresent reports whether resp, which may be nil, comes from the member that was asked, with
// data of this incarnation of the cluster.
func (rc *removalDetector) isPresent(asked Server, resp *peerpb.HistoryResponse) bool {
	own := rc.self.identity()
	hasData := resp.GetClusterId() == own.Cluster && resp.GetIncarnation() == own.Incarnation
	return !rc.peers.isWrongMember(asked, resp) && (hasData || own.Cluster == 0)
}

// UnexpectedPeer describes an unexpected process that responds at a member's raft address.
type UnexpectedPeer struct {
	// At is the member that was expected at the address.
	At Server
	// ID is the member id that the process reported. Cluster is its cluster id, or 0 unless that
	// differs from this member's.
	ID      string
	Cluster uint64
	// WaitsFor and Command are set for an empty member that wants to replace At. They say what it
	// waits for, and what an operator can run.
	WaitsFor, Command string
}

func (rc *removalDetector) checkResponse(resp *peerpb.HistoryResponse) error {
	own, reporter := rc.self.identity(), resp.GetMemberId()
	switch {
	case resp.GetClusterId() == 0 || resp.GetClusterId() != own.Cluster:
		return nil
	case resp.GetIncarnation() != own.Incarnation:
		if resp.GetGeneration() <= machine.Cluster(rc.applied).GetGeneration() {
			return nil
		}
		return MembershipEndedError(fmt.Sprintf("member %s says that cluster %d was restored or recovered without member %s, so the state of this member is outdated. "+
			"Keep its data folder until you are sure that no data is missing. Then add a new member: %s",
			reporter, own.Cluster, rc.id, rc.self.successorAdvice()))
	case resp.GetRemoved():
		return rc.self.errRemoved(reporter)
	}
	return nil
}

// lastPeerResults returns the findings of the last check: unexpected processes at members'
// addresses, and the member addresses that peers reported.
func (rc *removalDetector) lastPeerResults() ([]UnexpectedPeer, []string) {
	return derefOrZero(rc.unexpectedPeers.Load()), derefOrZero(rc.reportedAddrs.Load())
}
