package raftfsm

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/internal/shell"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// awaitJoinCommand is the next step for a wait that ends by itself.
const awaitJoinCommand = "metactl status --wait 10m"

// tryJoinPeers joins the cluster of the given peers, which all belong to a cluster.
func (a *autoStarter) tryJoinPeers(ctx context.Context, peers []peerPoll) (joinWait, error) {
	rehearsalAddr := peers[0].addr
	peers = slices.DeleteFunc(peers, func(p peerPoll) bool { return p.info.GetRehearsal() })
	if len(peers) == 0 {
		return joinWait{reason: fmt.Sprintf("a cluster. The member at %s belongs to a rehearsal of a restore, which no member joins by itself", rehearsalAddr)}, nil
	}
	first := peers[0]
	peers = slices.DeleteFunc(peers, func(p peerPoll) bool { return a.cfg.isUnexpectedCluster(p.info.GetClusterId()) })
	if len(peers) == 0 {
		return waitForOtherCluster(a.cfg.ExpectedClusterID, first.info.GetClusterId(), first.addr), nil
	}
	// Members from before a restore may still run, so the latest generation counts.
	latest := slices.MaxFunc(peers, func(x, y peerPoll) int { return cmp.Compare(x.info.GetGeneration(), y.info.GetGeneration()) })
	cluster := identityOf(latest.info)
	if i := slices.IndexFunc(peers, func(p peerPoll) bool { return p.info.GetClusterId() != cluster.Cluster }); i >= 0 {
		return joinWait{reason: fmt.Sprintf("a choice between cluster %d at %s and cluster %d at %s. Name one with --expect-cluster-id",
			cluster.Cluster, latest.addr, peers[i].info.GetClusterId(), peers[i].addr)}, nil
	}
	if own := a.self.identity(); own.Cluster != 0 && own != cluster {
		return a.waitForEmptiedFolder(), nil
	}
	peers = slices.DeleteFunc(peers, func(p peerPoll) bool { return identityOf(p.info) != cluster })
	idWasUsed := slices.ContainsFunc(peers, func(p peerPoll) bool { return p.info.GetKnown() || p.info.GetRemoved() })
	for _, p := range peers {
		if members := p.info.GetInitialMembers(); len(members) > 0 && !idWasUsed { // a faster peer has bootstrapped with this folder
			return joinWait{}, a.bootstrapWith(ctx, members)
		}
	}
	return a.requestAdmission(ctx, cluster, peers)
}

func identityOf(info *peerpb.HistoryResponse) peernet.Identity {
	return peernet.Identity{Cluster: info.GetClusterId(), Incarnation: info.GetIncarnation()}
}

// waitForEmptiedFolder describes the wait of a member whose cluster was lost before it sent data.
func (a *autoStarter) waitForEmptiedFolder() joinWait {
	return joinWait{reason: fmt.Sprintf("the members of cluster %d that have added it, but have sent it no data. "+
		"If that cluster was lost or restored, stop this member, empty %s, and start it again", a.self.identity().Cluster, a.cfg.DataDir)}
}

// requestAdmission finds the metasrv leader through peers, and asks it to add this member.
func (a *autoStarter) requestAdmission(ctx context.Context, cluster peernet.Identity, peers []peerPoll) (joinWait, error) {
	request := &peerpb.Request{
		ClusterId: cluster.Cluster, Incarnation: cluster.Incarnation,
		Request: &peerpb.Request_Join{Join: &peerpb.JoinRequest{
			MemberId: a.cfg.MemberID, RaftAddr: a.self.raftAddr(),
			Auto: &peerpb.AutoJoin{InitialAddrs: a.cfg.initialAddrs(), Replace: a.cfg.Auto.ReplaceLostMember},
		}},
	}
	wait := joinWait{
		reason: fmt.Sprintf("a metasrv leader of cluster %d, to which member %s belongs. Start a majority of the members on their data folders. "+
			"If these folders are lost, recover the cluster from a member that has data", cluster.Cluster, peers[0].info.GetMemberId()),
		command: "metasrv recover --help",
	}
	timeout := a.cfg.Timing.admissionTimeout() + a.cfg.Timing.PeerTimeout
	for i := 0; i < len(peers); i++ {
		p := peers[i]
		response, err := a.peers.client.CallWithTimeout(peernet.WithResolvedFrom(ctx, p.host), timeout, p.addr, request)
		if err != nil {
			continue
		}
		switch join := response.GetJoin(); join.GetStanding() {
		case peerpb.Standing_STANDING_ASK_LEADER:
			leader := join.GetLeaderRaftAddr()
			if leader != "" && !slices.ContainsFunc(peers, func(p peerPoll) bool { return p.addr == leader }) {
				peers = append(peers, peerPoll{addr: leader})
				wait = joinWait{reason: "a response of the metasrv leader at " + leader, command: awaitJoinCommand}
			}
		case peerpb.Standing_STANDING_STRANGER:
			return a.waitAfterRefusal(join, peers[0].info.GetMembers()), nil
		case peerpb.Standing_STANDING_ADDED:
			return joinWait{}, a.join(cluster)
		case peerpb.Standing_STANDING_DATA_LOST:
			return joinWait{}, a.self.errDataLost("at "+p.addr, a.cfg.memberReplacementAdvice(a.self.raftAddr()))
		case peerpb.Standing_STANDING_REMOVED:
			return joinWait{}, a.self.errRemoved("at " + p.addr)
		}
	}
	return wait, nil
}

// waitAfterRefusal describes the wait after the metasrv leader has not added this member.
func (a *autoStarter) waitAfterRefusal(join *peerpb.JoinResponse, members []*peerpb.HistoryMember) joinWait {
	args := memberArgs(a.cfg.MemberID, a.self.raftAddr())
	switch {
	case join.GetWaitsFor() != "":
		return joinWait{reason: join.GetWaitsFor(), command: join.GetCommand()}
	case join.GetRaftAddr() != "":
		return joinWait{reason: "its new address to be known. The cluster expects it at " + join.GetRaftAddr(), command: "metactl member update " + args}
	}
	wait := joinWait{
		reason: fmt.Sprintf("cluster %d to add it. The metasrv leader adds no members by itself, because it runs an earlier release, "+
			"or without --initial-cluster-state auto. Change that on all members, or add and promote this member yourself", join.GetClusterId()),
		command: "metactl member add " + args,
	}
	for _, m := range members {
		if m.GetRaftAddr() == a.self.raftAddr() {
			wait.reason += fmt.Sprintf(", after you have removed member %s, which has its address", m.GetId())
			wait.command = "metactl member remove " + shell.Arg(m.GetId())
		}
	}
	return wait
}
