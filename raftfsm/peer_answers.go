package raftfsm

import (
	"context"
	"fmt"
	"net"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

func (n *Node) servePeer(conn net.Conn) { peernet.Answer(n.ctx, conn, n.answerPeer) }

// answerPeer answers a request of another member.
func (n *Node) answerPeer(ctx context.Context, request *peerpb.Request) *peerpb.Response {
	if r := request.GetHistory(); r != nil {
		// Answer this request even while raft doesn't run yet: members that start together ask each
		// other.
		return &peerpb.Response{History: n.answerHistory(r)}
	}
	select {
	case <-n.started:
	case <-ctx.Done():
		return &peerpb.Response{Error: "this member is stopping"}
	}
	if err := n.checkAddressee(request); err != nil {
		return &peerpb.Response{Error: err.Error()}
	}
	switch r := request.Request.(type) {
	case *peerpb.Request_Term:
		answer := &peerpb.TermResponse{
			Term: n.raft.CurrentTerm(), AppliedIndex: n.fsm.Applied.Index(),
			HasSpace: n.disk.Ample(), DiskLow: n.disk.Level() != disk.Enough, DiskOut: n.disk.Out(),
		}
		if r.Term.GetReadiness() && n.cfg.NotReady != nil {
			answer.NotReady = n.cfg.NotReady()
		}
		if r.Term.GetReadiness() && n.cfg.Notices != nil {
			answer.Notices = n.cfg.Notices()
		}
		if r.Term.GetReadiness() {
			answer.Report = n.ownReport()
		}
		return &peerpb.Response{Term: answer}
	case *peerpb.Request_Transfer:
		return &peerpb.Response{Transfer: n.answerTransfer(ctx, r.Transfer)}
	case *peerpb.Request_Barrier:
		return n.answerBarrier(ctx)
	case *peerpb.Request_Hashes:
		return n.answerHashes()
	case *peerpb.Request_Join:
		ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.PeerTimeout)
		defer cancel()
		return &peerpb.Response{Join: n.answerJoin(ctx, r.Join)}
	case *peerpb.Request_Publish:
		ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.PeerTimeout)
		defer cancel()
		if err := n.acceptMember(ctx, r.Publish.GetMember()); err != nil {
			return &peerpb.Response{Error: err.Error()}
		}
		return &peerpb.Response{}
	}
	if n.cfg.AnswerPeer != nil {
		if response := n.cfg.AnswerPeer(request); response != nil {
			return response
		}
	}
	return &peerpb.Response{Error: unknownRequest}
}

// unknownRequest is the answer of all releases to a request of a later release.
const unknownRequest = "this version of metasrv does not know the request"

// copyTimeout limits a request for histories of loads. Their response may take long on a slow link.
const copyTimeout = 20 * time.Second

// AskMember sends a request to another member, whose Config.AnswerPeer answers it.
func (n *Node) AskMember(ctx context.Context, id string, request *peerpb.Request) (*peerpb.Response, error) {
	timeout := n.cfg.Timing.PeerTimeout
	if request.GetLoads().GetCopyAfter() != nil {
		timeout = max(timeout, copyTimeout) // the member has just answered another request
	}
	for _, s := range n.configuration().Servers {
		if string(s.ID) == id && id != n.cfg.MemberID {
			return n.peers.AskWithin(ctx, timeout, string(s.Address), n.addressed(id, request))
		}
	}
	return nil, fmt.Errorf("this member knows no other member %q", id)
}
