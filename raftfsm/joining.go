package raftfsm

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// A member without data joins a cluster when the metasrv leader says that the cluster has added it,
// and that it is new. Until then it refuses raft, but remembers the addresses of members that dial
// it ("knocks"). It asks these members, and the members of --initial-cluster, whether it was added.

// maxKnocks limits the number of addresses that a member without data remembers.
const maxKnocks = 8

// knocked records that a member of a cluster has tried to speak raft to this member. For a new
// member, that is the first sign of its cluster.
func (n *Node) knocked(addr string) {
	n.knocksMu.Lock()
	if addr != "" && !slices.Contains(n.knocks, addr) {
		n.knocks = append(n.knocks, addr)
		n.knocks = n.knocks[max(0, len(n.knocks)-maxKnocks):]
	}
	n.knocksMu.Unlock()
	select {
	case n.knock <- struct{}{}:
	default:
	}
}

// acquaintances returns the addresses at which a member without data may find other members. These
// are the members that have dialled it, and the members of InitialCluster.
func (n *Node) acquaintances() []string {
	n.knocksMu.Lock()
	addrs := slices.Clone(n.knocks)
	n.knocksMu.Unlock()
	for _, s := range n.cfg.InitialCluster {
		if s.ID != n.cfg.MemberID && !slices.Contains(addrs, s.RaftAddr) {
			addrs = append(addrs, s.RaftAddr)
		}
	}
	return addrs
}

// tryJoin asks the members that this one knows whether the cluster has added it. If not, waiting
// says what is missing.
func (n *Node) tryJoin(ctx context.Context) (waiting string, err error) {
	ask := n.acquaintances()
	waiting = fmt.Sprintf("a cluster to add it as member %s. Run: metactl member add %s --raft-addr %s",
		n.cfg.MemberID, n.cfg.MemberID, n.raftAddr())
	heard := false // from the metasrv leader
	for i := 0; i < len(ask); i++ {
		response, err := n.peers.Ask(ctx, ask[i], &peerpb.Request{Request: &peerpb.Request_Join{
			Join: &peerpb.JoinRequest{MemberId: n.cfg.MemberID, RaftAddr: n.raftAddr()},
		}})
		if err != nil {
			if cause := n.tlsError(ask[i]); cause != nil && !heard {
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
				join.GetClusterId(), n.cfg.MemberID, n.cfg.MemberID, n.raftAddr())
			if addr := join.GetRaftAddr(); addr != "" {
				if addr != n.raftAddr() && n.adoptAddress(addr) {
					i-- // ask again, by that address
					continue
				}
				waiting = fmt.Sprintf("its new address to be known. Cluster %d expects member %s at %s. Run: metactl member update %s --raft-addr %s",
					join.GetClusterId(), n.cfg.MemberID, addr, n.cfg.MemberID, n.raftAddr())
			}
		case peerpb.Standing_STANDING_ADDED:
			return "", n.join(peernet.Identity{Cluster: join.GetClusterId(), Incarnation: join.GetIncarnation()})
		case peerpb.Standing_STANDING_DATA_LOST:
			return "", n.errDataLost("at "+ask[i], n.howToReplace())
		case peerpb.Standing_STANDING_REMOVED:
			return "", n.errRemoved("at " + ask[i])
		}
	}
	return waiting, nil
}

// join lets the members of the cluster speak raft to this member.
func (n *Node) join(cluster peernet.Identity) error {
	if err := n.editFile(func(f *memberFile) { f.ClusterID, f.Incarnation = cluster.Cluster, cluster.Incarnation }); err != nil {
		return err
	}
	n.log.Info("joining the cluster", "cluster_id", cluster.Cluster)
	n.admitted.Store(true)
	return nil
}

// answerJoin says whether a member without data may take part. Only the metasrv leader may say yes,
// and only after a barrier. Other members may not know yet that the cluster has promoted the member
// that asks. It may have voted since its promotion, and then lost its data.
func (n *Node) answerJoin(ctx context.Context, r *peerpb.JoinRequest) *peerpb.JoinResponse {
	own := n.identity()
	response := &peerpb.JoinResponse{
		Standing: peerpb.Standing_STANDING_ASK_LEADER, ClusterId: own.Cluster, Incarnation: own.Incarnation,
	}
	if _, gone := machine.Removed(&n.fsm.Applied, r.GetMemberId()); gone {
		response.Standing = peerpb.Standing_STANDING_REMOVED
		return response
	}
	view, err := n.Barrier(ctx)
	if err != nil {
		if addr, id := n.raft.LeaderWithID(); string(id) != n.cfg.MemberID {
			response.LeaderRaftAddr = string(addr)
		}
		return response
	}
	server, found := findServer(n.configuration(), r.GetMemberId())
	_, published := machine.Member(view, r.GetMemberId())
	_, gone := machine.Removed(view, r.GetMemberId())
	response.RaftAddr = string(server.Address)
	switch {
	case gone:
		response.Standing = peerpb.Standing_STANDING_REMOVED
	case published, found && server.Suffrage != raft.Nonvoter:
		response.Standing = peerpb.Standing_STANDING_DATA_LOST
	case !found, response.RaftAddr != r.GetRaftAddr():
		response.Standing = peerpb.Standing_STANDING_STRANGER
		n.stranger.Store(r)
	default:
		response.Standing = peerpb.Standing_STANDING_ADDED
	}
	return response
}
