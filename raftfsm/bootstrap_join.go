package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// A member without data joins a cluster once the metasrv leader confirms that the member was added
// and has never had data. Before that, it rejects raft messages but records the senders' addresses.
// It polls those senders and the members of --initial-cluster for the confirmation.

// maxInboundPeerAddrs is the maximum length of bootstrapper.inboundPeerAddrs.
const maxInboundPeerAddrs = 8

// inboundContact is a connection from a member that belongs to a cluster.
type inboundContact struct {
	addr string
	at   time.Time
}

// recordInboundPeer records that the member at addr has tried to send raft messages to this member.
// This is how a new member discovers its cluster.
func (bs *bootstrapper) recordInboundPeer(addr string) {
	bs.lastInbound.Store(&inboundContact{addr, time.Now()})
	bs.mu.Lock()
	if addr != "" && !slices.Contains(bs.inboundPeerAddrs, addr) {
		bs.inboundPeerAddrs = append(bs.inboundPeerAddrs, addr)
		bs.inboundPeerAddrs = bs.inboundPeerAddrs[max(0, len(bs.inboundPeerAddrs)-maxInboundPeerAddrs):]
	}
	bs.mu.Unlock()
	if bs.cfg.InitialClusterState == ClusterAuto {
		return // each of its requests makes the metasrv leader dial it, so waking would be a busy loop
	}
	select {
	case bs.wake <- struct{}{}:
	default:
	}
}

// seedAddrs returns the addresses at which a member without data may find other members. These
// are the members that have dialled it, and the members of InitialCluster.
func (bs *bootstrapper) seedAddrs() []string {
	bs.mu.Lock()
	addrs := slices.Clone(bs.inboundPeerAddrs)
	bs.mu.Unlock()
	for _, s := range bs.cfg.InitialCluster {
		if s.ID != bs.cfg.MemberID && s.RaftAddr != bs.self.raftAddr() && !slices.Contains(addrs, s.RaftAddr) {
			addrs = append(addrs, s.RaftAddr)
		}
	}
	return addrs
}

// tryJoin asks the members at seedAddrs whether the cluster has added this member, and joins if so.
// Otherwise it returns a description of what this member is waiting for.
func (bs *bootstrapper) tryJoin(ctx context.Context) (waiting joinWait, err error) {
	ask := bs.seedAddrs()
	const add = "metactl member add "
	waiting = joinWait{reason: "a cluster to add it as member " + bs.cfg.MemberID, command: add + memberArgs(bs.cfg.MemberID, bs.self.raftAddr())}
	heard := false // whether the metasrv leader has responded
	for i := 0; i < len(ask); i++ {
		response, err := bs.peers.client.Call(ctx, ask[i], &peerpb.Request{Request: &peerpb.Request_Join{
			Join: &peerpb.JoinRequest{MemberId: bs.cfg.MemberID, RaftAddr: bs.self.raftAddr()},
		}})
		if err != nil {
			if cause := bs.peers.tlsError(ask[i]); cause != nil && !heard {
				waiting = joinWait{reason: "a connection to its cluster: " + cause.Error()}
			}
			continue
		}
		join := response.GetJoin()
		if bs.cfg.isUnexpectedCluster(join.GetClusterId()) {
			waiting = waitForOtherCluster(bs.cfg.ExpectedClusterID, join.GetClusterId(), ask[i])
			continue
		}
		switch join.GetStanding() {
		case peerpb.Standing_STANDING_ASK_LEADER:
			if leader := join.GetLeaderRaftAddr(); leader != "" && !slices.Contains(ask, leader) {
				ask = append(ask, leader)
			}
		case peerpb.Standing_STANDING_STRANGER:
			heard = true
			waiting.reason = fmt.Sprintf("cluster %d to add it as member %s", join.GetClusterId(), bs.cfg.MemberID)
			waiting.command = add + memberArgs(bs.cfg.MemberID, bs.self.raftAddr())
			if addr := join.GetRaftAddr(); addr != "" {
				if addr != bs.self.raftAddr() && bs.self.adoptAddressIfOwn(addr) {
					i-- // repeat the request with the adopted address
					continue
				}
				waiting.reason = fmt.Sprintf("its new address to be known. Cluster %d expects member %s at %s", join.GetClusterId(), bs.cfg.MemberID, addr)
				waiting.command = "metactl member update " + memberArgs(bs.cfg.MemberID, bs.self.raftAddr())
			}
		case peerpb.Standing_STANDING_ADDED:
			return joinWait{}, bs.join(peernet.Identity{Cluster: join.GetClusterId(), Incarnation: join.GetIncarnation()})
		case peerpb.Standing_STANDING_DATA_LOST:
			return joinWait{}, bs.self.errDataLost("at "+ask[i], bs.cfg.memberReplacementAdvice(bs.self.raftAddr()))
		case peerpb.Standing_STANDING_REMOVED:
			return joinWait{}, bs.self.errRemoved("at " + ask[i])
		}
	}
	return waiting, nil
}

// join stores the identity of the cluster and starts accepting its raft messages.
func (bs *bootstrapper) join(cluster peernet.Identity) error {
	if err := bs.file.edit(func(f *memberFile) { f.ClusterID, f.Incarnation = cluster.Cluster, cluster.Incarnation }); err != nil {
		return err
	}
	bs.log.Info("joining the cluster", "cluster_id", cluster.Cluster)
	bs.admitted.Store(true)
	return nil
}
