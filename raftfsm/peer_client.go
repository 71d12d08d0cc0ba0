package raftfsm

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// The history request of the peer protocol asks a member for its cluster, and for its knowledge of
// the sender. Bootstrap and membership changes use it. Members without a cluster respond, too.

// peerClient sends the requests to other members that are not raft messages.
type peerClient struct {
	id             string
	initialCluster []Server
	file           *memberFile
	life           *lifecycle
	self           *localMember

	client *peernet.Client
}

// askHistories asks all servers at the same time. The responses are in the order of the servers. A
// response is nil if a server didn't respond.
func (pc *peerClient) askHistories(ctx context.Context, servers []Server) []*peerpb.HistoryResponse {
	responses := make([]*peerpb.HistoryResponse, len(servers))
	var asked sync.WaitGroup
	for i, s := range servers {
		asked.Go(func() {
			responses[i] = pc.askHistory(ctx, s.RaftAddr)
			if pc.isWrongMember(s, responses[i]) {
				pc.client.Forget(s.RaftAddr)
			}
		})
	}
	asked.Wait()
	return responses
}

// isWrongMember reports whether a response is not from the server that was asked.
func (pc *peerClient) isWrongMember(asked Server, resp *peerpb.HistoryResponse) bool {
	return asked.ID != "" && asked.ID != resp.GetMemberId() || pc.self.isOtherCluster(resp.GetClusterId())
}

// askHistory asks the member at an address for its history. It returns nil if there is no response.
func (pc *peerClient) askHistory(ctx context.Context, addr string) *peerpb.HistoryResponse {
	response, err := pc.client.Ask(ctx, addr, &peerpb.Request{
		Request: &peerpb.Request_History{History: &peerpb.HistoryRequest{MemberId: pc.id, Nonce: pc.file.Nonce, RaftAddr: pc.self.raftAddr()}},
	})
	if err != nil {
		return nil
	}
	return response.GetHistory()
}

// askMembers asks the other members in a list at once for their term. Their responses include their
// disk space, and with readiness also whether they are ready, their notices and their reports. The
// result omits members that don't respond.
func (pc *peerClient) askMembers(ctx context.Context, members []raft.Server, readiness bool) map[raft.ServerID]*peerpb.TermResponse {
	others, _ := othersToAsk(members, pc.id)
	type result struct {
		id   raft.ServerID
		term *peerpb.TermResponse
	}
	responses := make(chan result, len(others))
	for _, s := range others {
		pc.life.wg.Go(func() {
			request := pc.termRequest(string(s.ID))
			request.GetTerm().Readiness = readiness
			response, err := pc.client.Ask(ctx, string(s.Address), request)
			if err != nil {
				responses <- result{id: s.ID}
				return
			}
			responses <- result{s.ID, response.GetTerm()}
		})
	}
	reported := make(map[raft.ServerID]*peerpb.TermResponse, len(others))
	for range others {
		if a := <-responses; a.term != nil {
			reported[a.id] = a.term
		}
	}
	return reported
}

// askTerm returns the term of another member, or 0 if it doesn't respond.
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
