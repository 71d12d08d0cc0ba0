package raftfsm

import (
	"context"
	"fmt"
	"slices"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// A member without data joins a cluster when the metasrv leader says that the cluster has added it,
// and that it is new. Until then it refuses raft, but remembers the addresses of members that dial
// it. It asks these members, and the members of --initial-cluster, whether it was added.

// maxCallerAddrs limits the number of addresses that a member without data remembers.
const maxCallerAddrs = 8

// recordCaller records that a member of a cluster has tried to send raft messages to this member.
// For a new member, that is the first sign of its cluster.
func (bs *bootstrap) recordCaller(addr string) {
	bs.mu.Lock()
	if addr != "" && !slices.Contains(bs.callerAddrs, addr) {
		bs.callerAddrs = append(bs.callerAddrs, addr)
		bs.callerAddrs = bs.callerAddrs[max(0, len(bs.callerAddrs)-maxCallerAddrs):]
	}
	bs.mu.Unlock()
	select {
	case bs.wake <- struct{}{}:
	default:
	}
}

// seedAddrs returns the addresses at which a member without data may find other members. These
// are the members that have dialled it, and the members of InitialCluster.
func (bs *bootstrap) seedAddrs() []string {
	bs.mu.Lock()
	addrs := slices.Clone(bs.callerAddrs)
	bs.mu.Unlock()
	for _, s := range bs.cfg.InitialCluster {
		if s.ID != bs.cfg.MemberID && !slices.Contains(addrs, s.RaftAddr) {
			addrs = append(addrs, s.RaftAddr)
		}
	}
	return addrs
}

// tryJoin asks the members that this one knows whether the cluster has added it. If not, waiting
// says what is missing.
func (bs *bootstrap) tryJoin(ctx context.Context) (waiting string, err error) {
	ask := bs.seedAddrs()
	waiting = fmt.Sprintf("a cluster to add it as member %s. Run: metactl member add %s --raft-addr %s",
		bs.cfg.MemberID, bs.cfg.MemberID, bs.self.raftAddr())
	heard := false // from the metasrv leader
	for i := 0; i < len(ask); i++ {
		response, err := bs.peers.client.Ask(ctx, ask[i], &peerpb.Request{Request: &peerpb.Request_Join{
			Join: &peerpb.JoinRequest{MemberId: bs.cfg.MemberID, RaftAddr: bs.self.raftAddr()},
		}})
		if err != nil {
			if cause := bs.peers.tlsError(ask[i]); cause != nil && !heard {
				waiting = "a connection to its cluster: " + cause.Error()
			}
			continue
		}
		join := response.GetJoin()
		switch join.GetStanding() {
		case peerpb.Standing_STANDING_ASK_LEADER:
			if leader := join.GetLeaderRaftAddr(); leader != "" && !slices.Contains(ask, leader) {
				ask = append(ask, leader)
			}
		case peerpb.Standing_STANDING_STRANGER:
			heard = true
			waiting = fmt.Sprintf("cluster %d to add it as member %s. Run: metactl member add %s --raft-addr %s",
				join.GetClusterId(), bs.cfg.MemberID, bs.cfg.MemberID, bs.self.raftAddr())
			if addr := join.GetRaftAddr(); addr != "" {
				if addr != bs.self.raftAddr() && bs.self.acceptAddress(addr) {
					i-- // ask again, by that address
					continue
				}
				waiting = fmt.Sprintf("its new address to be known. Cluster %d expects member %s at %s. Run: metactl member update %s --raft-addr %s",
					join.GetClusterId(), bs.cfg.MemberID, addr, bs.cfg.MemberID, bs.self.raftAddr())
			}
		case peerpb.Standing_STANDING_ADDED:
			return "", bs.join(peernet.Identity{Cluster: join.GetClusterId(), Incarnation: join.GetIncarnation()})
		case peerpb.Standing_STANDING_DATA_LOST:
			return "", bs.self.errDataLost("at "+ask[i], replaceAdvice(bs.cfg.MemberID, bs.self.raftAddr()))
		case peerpb.Standing_STANDING_REMOVED:
			return "", bs.self.errRemoved("at " + ask[i])
		}
	}
	return waiting, nil
}

// join lets the members of the cluster send raft messages to this member.
func (bs *bootstrap) join(cluster peernet.Identity) error {
	if err := bs.file.edit(func(f *memberFile) { f.ClusterID, f.Incarnation = cluster.Cluster, cluster.Incarnation }); err != nil {
		return err
	}
	bs.log.Info("joining the cluster", "cluster_id", cluster.Cluster)
	bs.admitted.Store(true)
	return nil
}
