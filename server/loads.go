package server

import (
	"context"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/server/internal/access"
)

// followLoads copies what the metasrv leader records about loads, until ctx ends.
func (s *services) followLoads(ctx context.Context) error {
	if !s.pastFile.await(ctx) {
		return nil
	}
	s.past.Follow(ctx, func() history.Ask {
		if leader := s.member.OtherLeader(); leader != nil {
			return s.askLoads(leader.GetId())
		}
		return nil
	}, s.member.Log())
	return nil
}

// askLoads returns a function that asks a member for loads.
func (s *services) askLoads(memberID string) history.Ask {
	return func(ctx context.Context, request *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
		response, err := s.member.AskMember(ctx, memberID, &peerpb.Request{Request: &peerpb.Request_Loads{Loads: request}})
		return response.GetLoads(), err
	}
}

// recordLoads records the loads of a term. A member that has just started may become the metasrv
// leader before it has copied the past, so it asks the other members first.
func (s *services) recordLoads(ctx context.Context, l *history.Loop) {
	if !s.pastFile.await(ctx) {
		return
	}
	var others []history.Ask
	for _, m := range s.member.Members() {
		if id := m.Record.GetId(); id != s.member.ID() {
			others = append(others, s.askLoads(id))
		}
	}
	s.past.CatchUp(ctx, others...)
	l.Run(ctx)
}

// answerPeer answers the requests of other members that are not about raft.
func (s *services) answerPeer(request *peerpb.Request) *peerpb.Response {
	if loads := request.GetLoads(); loads != nil {
		return &peerpb.Response{Loads: s.past.Answer(loads)}
	}
	if r := request.GetAudit(); r != nil {
		return access.StoreForPeer(s.member, r.GetRecord())
	}
	return nil
}
