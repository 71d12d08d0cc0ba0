package raftfsm

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// transferRequestTimeout is the timeout of a leadership transfer that a follower has requested.
const transferRequestTimeout = targetCatchUpTimeout + newLeaderWaitTimeout

// RequestTransfer is like TransferLeadership, but works on any member. A follower forwards the
// request over the raft port, so it works even if clients can't reach the leader.
func (n *Node) RequestTransfer(ctx context.Context, id string) (string, error) {
	term := n.group.raft.CurrentTerm()
	addr, leader := n.group.raft.LeaderWithID()
	if leader == "" || string(leader) == n.cfg.MemberID {
		return n.TransferLeadership(ctx, id)
	}
	request := n.self.withRecipient(string(leader), &peerpb.Request{Request: &peerpb.Request_Transfer{Transfer: &peerpb.TransferRequest{Id: id, Term: term}}})
	response, err := n.peers.client.CallWithTimeout(ctx, transferRequestTimeout+time.Second, string(addr), request)
	switch resp := response.GetTransfer(); {
	case err != nil && err.Error() == unknownRequestMessage:
		return "", metasrv.ErrNotLeader.With("member %s is not the metasrv leader, and the leader %s runs a release that must be asked itself", n.cfg.MemberID, leader)
	case err != nil:
		return "", metasrv.ErrNotTransferred.With("the metasrv leader %s has not answered member %s: %v. Look who leads now: metactl member list", leader, n.cfg.MemberID, err)
	case resp.GetReason() != "":
		return "", metasrv.ErrorOf(resp.GetReason(), resp.GetMessage(), "")
	default:
		return resp.GetId(), nil
	}
}

// handleTransfer performs a leadership transfer that a follower has requested.
func (n *Node) handleTransfer(ctx context.Context, r *peerpb.TransferRequest) *peerpb.TransferResponse {
	ctx, cancel := context.WithTimeout(ctx, transferRequestTimeout)
	defer cancel()
	var id string
	err := error(metasrv.ErrNotLeader.With("member %s is no longer the metasrv leader of term %d", n.cfg.MemberID, r.GetTerm()))
	if n.group.raft.CurrentTerm() == r.GetTerm() {
		id, err = n.TransferLeadership(ctx, r.GetId())
	}
	if err == nil {
		return &peerpb.TransferResponse{Id: id}
	}
	refusal, ok := errors.AsType[*metasrv.Error](err)
	if !ok {
		refusal = metasrv.ErrNotTransferred
	}
	return &peerpb.TransferResponse{Reason: refusal.Reason, Message: err.Error()}
}
