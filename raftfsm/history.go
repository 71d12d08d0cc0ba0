package raftfsm

import (
	"cmp"
	"context"
	"sync"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A history says which cluster a member is part of, and what it knows about the member that asks.
// Members need the histories of others to found a cluster, and to add, promote and remove members.
// A member that is not part of a cluster yet has a history, too.

// askHistories asks all servers at the same time. The answers are in the order of the servers. The
// answer is nil if a server didn't answer.
func (n *Node) askHistories(ctx context.Context, servers []Server) []*peerpb.HistoryResponse {
	answers := make([]*peerpb.HistoryResponse, len(servers))
	var asked sync.WaitGroup
	for i, s := range servers {
		asked.Go(func() {
			answers[i] = n.askHistory(ctx, s.RaftAddr)
			if n.isStranger(s, answers[i]) {
				n.peers.Forget(s.RaftAddr)
			}
		})
	}
	asked.Wait()
	return answers
}

// isStranger reports whether an answer is not from the server that was asked.
func (n *Node) isStranger(asked Server, answer *peerpb.HistoryResponse) bool {
	return asked.ID != "" && asked.ID != answer.GetMemberId() || n.isOtherCluster(answer.GetClusterId())
}

// isOtherCluster reports whether this member is known to be in another cluster than one with an id.
func (n *Node) isOtherCluster(id uint64) bool {
	own := n.identity().Cluster
	return own != 0 && id != 0 && id != own
}

// askHistory asks the member at an address for its history. It returns nil if there is no answer.
func (n *Node) askHistory(ctx context.Context, addr string) *peerpb.HistoryResponse {
	response, err := n.peers.Ask(ctx, addr, &peerpb.Request{
		Request: &peerpb.Request_History{History: &peerpb.HistoryRequest{MemberId: n.cfg.MemberID, Nonce: n.file.Nonce, RaftAddr: n.raftAddr()}},
	})
	if err != nil {
		return nil
	}
	return response.GetHistory()
}

// answerHistory returns the history of this member to another member.
func (n *Node) answerHistory(r *peerpb.HistoryRequest) *peerpb.HistoryResponse {
	own := n.identity()
	response := &peerpb.HistoryResponse{MemberId: n.cfg.MemberID, ClusterId: own.Cluster, Incarnation: own.Incarnation, Process: n.process, Committed: n.committedPositions()}
	if n.isTwin(r.GetMemberId(), r.GetProcess()) {
		n.noteTwin(r.GetProcess().GetRaftAddr())
	}
	var configuration raft.Configuration
	n.fsm.Applied.Peek(func(v state.View) {
		_, response.Known = machine.Member(v, r.GetMemberId())
		_, response.Removed = machine.Removed(v, r.GetMemberId())
		response.Generation = machine.Cluster(v).GetGeneration()
		response.AppliedIndex = n.fsm.Applied.Index()
		applied, _ := n.fsm.Applied.Configuration()
		configuration = n.movedMembers().in(applied)
	})
	select {
	case <-n.started: // raft may know a newer configuration
		configuration = n.configuration()
		if err := n.tlsError(r.GetRaftAddr()); err != nil {
			response.TlsError = err.Error()
		}
	default:
	}
	if s, found := findServer(configuration, r.GetMemberId()); found {
		response.RaftAddr = string(s.Address)
	}
	for _, s := range configuration.Servers {
		response.Members = append(response.Members, &peerpb.HistoryMember{Id: string(s.ID), RaftAddr: string(s.Address), Voter: isVoter(s)})
	}
	n.fileMu.Lock()
	defer n.fileMu.Unlock()
	switch {
	case len(n.file.Founders) > 0:
		nonce, founder := n.file.Founders[r.GetMemberId()]
		response.ClusterId, response.Nonce = cmp.Or(own.Cluster, n.file.ClusterID), n.file.Nonce // the cluster may have been founded just now
		response.FoundedWith = founder && r.GetNonce() == nonce
		response.Known = response.Known || founder && r.GetNonce() != nonce
	case n.cfg.InitialClusterState == ClusterNew && !n.admitted.Load() && own.Cluster == 0:
		response.Nonce, response.Founders = n.file.Nonce, n.founderList()
	}
	return response
}
