package raftfsm

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// A history says which cluster a member is part of, and what it knows about the member that asks.
// Members need the histories of others to found a cluster, and to add, promote and remove members.
// A member that is not part of a cluster yet has a history, too.

// peerClient sends the requests to other members that are not raft messages.
type peerClient struct {
	id             string
	initialCluster []Server
	file           *memberFile
	life           *lifecycle
	self           *localMember

	client *peernet.Client
}

// askHistories asks all servers at the same time. The answers are in the order of the servers. The
// answer is nil if a server didn't answer.
func (pc *peerClient) askHistories(ctx context.Context, servers []Server) []*peerpb.HistoryResponse {
	answers := make([]*peerpb.HistoryResponse, len(servers))
	var asked sync.WaitGroup
	for i, s := range servers {
		asked.Go(func() {
			answers[i] = pc.askHistory(ctx, s.RaftAddr)
			if pc.isWrongMember(s, answers[i]) {
				pc.client.Forget(s.RaftAddr)
			}
		})
	}
	asked.Wait()
	return answers
}

// isWrongMember reports whether an answer is not from the server that was asked.
func (pc *peerClient) isWrongMember(asked Server, answer *peerpb.HistoryResponse) bool {
	return asked.ID != "" && asked.ID != answer.GetMemberId() || pc.self.isOtherCluster(answer.GetClusterId())
}

// askHistory asks the member at an address for its history. It returns nil if there is no answer.
func (pc *peerClient) askHistory(ctx context.Context, addr string) *peerpb.HistoryResponse {
	response, err := pc.client.Ask(ctx, addr, &peerpb.Request{
		Request: &peerpb.Request_History{History: &peerpb.HistoryRequest{MemberId: pc.id, Nonce: pc.file.Nonce, RaftAddr: pc.self.raftAddr()}},
	})
	if err != nil {
		return nil
	}
	return response.GetHistory()
}

// askMembers asks the other members in a list at once for their term. Their answers include their
// disk space, and with readiness also whether they are ready, their notices and their reports. The
// result omits members that don't answer.
func (pc *peerClient) askMembers(ctx context.Context, members []raft.Server, readiness bool) map[raft.ServerID]*peerpb.TermResponse {
	others, _ := othersToAsk(members, pc.id)
	type answer struct {
		id   raft.ServerID
		term *peerpb.TermResponse
	}
	answers := make(chan answer, len(others))
	for _, s := range others {
		pc.life.wg.Go(func() {
			request := pc.termRequest(string(s.ID))
			request.GetTerm().Readiness = readiness
			response, err := pc.client.Ask(ctx, string(s.Address), request)
			if err != nil {
				answers <- answer{id: s.ID}
				return
			}
			answers <- answer{s.ID, response.GetTerm()}
		})
	}
	told := make(map[raft.ServerID]*peerpb.TermResponse, len(others))
	for range others {
		if a := <-answers; a.term != nil {
			told[a.id] = a.term
		}
	}
	return told
}

// askTerm returns the term of another member, or 0 if it doesn't answer.
func (pc *peerClient) askTerm(ctx context.Context, server raft.Server) uint64 {
	response, err := pc.client.Ask(ctx, string(server.Address), pc.termRequest(string(server.ID)))
	if err != nil {
		return 0
	}
	return response.GetTerm().GetTerm()
}

func (pc *peerClient) termRequest(to string) *peerpb.Request {
	return pc.self.withRecipient(to, &peerpb.Request{Request: &peerpb.Request_Term{Term: &peerpb.TermRequest{}}})
}
