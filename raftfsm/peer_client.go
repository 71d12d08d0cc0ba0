package raftfsm

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// A HistoryRequest asks a member which cluster it belongs to, and whether the sender is or was a
// member there. Bootstrap and membership changes use it. Members that have no cluster yet respond
// too.

// peerClient sends non-raft requests to other members.
type peerClient struct {
	id             string
	initialCluster []Server
	file           *memberFile
	life           *lifecycle
	self           *localMember

	client *peernet.Client
}

// fetchClusterInfos sends a HistoryRequest to all servers concurrently. The result is in the order
// of servers, with nil for each server that didn't respond.
func (pc *peerClient) fetchClusterInfos(ctx context.Context, servers []Server) []*peerpb.HistoryResponse {
	responses := make([]*peerpb.HistoryResponse, len(servers))
	var asked sync.WaitGroup
	for i, s := range servers {
		asked.Go(func() {
			responses[i] = pc.fetchClusterInfo(ctx, s.RaftAddr)
			if pc.isWrongMember(s, responses[i]) {
				pc.client.CloseIdleConns(s.RaftAddr)
			}
		})
	}
	asked.Wait()
	return responses
}

// isWrongMember reports whether resp came from a different member or cluster than expected.
func (pc *peerClient) isWrongMember(asked Server, resp *peerpb.HistoryResponse) bool {
	return asked.ID != "" && asked.ID != resp.GetMemberId() || pc.self.isOtherCluster(resp.GetClusterId())
}

// fetchClusterInfo asks the member at addr for its cluster and its view of the membership. It
// returns nil if there is no response.
func (pc *peerClient) fetchClusterInfo(ctx context.Context, addr string) *peerpb.HistoryResponse {
	response, err := pc.client.Call(ctx, addr, &peerpb.Request{
		Request: &peerpb.Request_History{History: &peerpb.HistoryRequest{
			MemberId: pc.id, Nonce: pc.file.Nonce, RaftAddr: pc.self.raftAddr(), HasCluster: pc.self.identity().Cluster != 0,
		}},
	})
	if err != nil {
		return nil
	}
	return response.GetHistory()
}

// fetchStatuses concurrently fetches the term and disk space of the given members, except this one.
// If readiness is set, it also fetches their readiness, notices and reports. Unresponsive members
// are omitted.
func (pc *peerClient) fetchStatuses(ctx context.Context, members []raft.Server, readiness bool) map[raft.ServerID]*peerpb.TermResponse {
	return pc.sendTermRequests(ctx, members, func(r *peerpb.TermRequest) { r.Readiness = readiness })
}

// sendTermRequests is like fetchStatuses, but lets fill set the fields of each request.
func (pc *peerClient) sendTermRequests(ctx context.Context, members []raft.Server, fill func(*peerpb.TermRequest)) map[raft.ServerID]*peerpb.TermResponse {
	others, _ := otherVotersForQuorum(members, pc.id)
	type result struct {
		id   raft.ServerID
		term *peerpb.TermResponse
	}
	responses := make(chan result, len(others))
	for _, s := range others {
		pc.life.wg.Go(func() {
			request := pc.termRequest(string(s.ID))
			fill(request.GetTerm())
			response, err := pc.client.Call(ctx, string(s.Address), request)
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

// fetchTerm returns the term of another member, or 0 if it doesn't respond.
func (pc *peerClient) fetchTerm(ctx context.Context, server raft.Server) uint64 {
	response, err := pc.client.Call(ctx, string(server.Address), pc.termRequest(string(server.ID)))
	if err != nil {
		return 0
	}
	return response.GetTerm().GetTerm()
}

func (pc *peerClient) termRequest(to string) *peerpb.Request {
	return pc.self.withRecipient(to, &peerpb.Request{Request: &peerpb.Request_Term{Term: &peerpb.TermRequest{}}})
}
