package raftfsm

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// If the process of the metasrv leader ends, its operating system closes the connections to it and
// refuses new ones. A follower that sees both starts an election at once. Otherwise the election
// would wait for missing heartbeats. That takes up to three times Timing.Heartbeat, because members
// that had contact to a leader refuse their vote for that time. If the whole machine is gone,
// nothing refuses connections, and raft's own timeouts detect that.
//
// Raft has no call that starts an election. But a leader hands over to a follower with a message
// that makes the follower start an election (TimeoutNow). The other members then vote although they
// have heard of a leader. Followers take turns by their ids, because simultaneous candidates split
// the votes. An unnecessary election does no harm except for a pause.

// raftProtocol is the version of raft's messages that this build speaks.
const raftProtocol = raft.ProtocolVersionMax

// succeed starts an election whenever the process of the metasrv leader has ended. It runs until
// ctx ends.
func (n *Node) succeed(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.mux.Lost():
		}
		addr, id := n.raft.LeaderWithID()
		if !n.isGone(ctx, addr, id) {
			continue
		}
		n.log.Info("the process of the metasrv leader has ended, so this member starts an election", "leader", string(id), "raft_addr", string(addr))
		err := n.trans.TimeoutNow(raft.ServerID(n.cfg.MemberID), raft.ServerAddress(n.raftAddr()),
			&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raftProtocol}}, &raft.TimeoutNowResponse{})
		if err != nil {
			n.log.Warn("this member could not start an election at once", "error", err)
		}
	}
}

// isGone waits for this member's turn. Then it reports whether a metasrv leader is gone and has no
// successor.
func (n *Node) isGone(ctx context.Context, addr raft.ServerAddress, id raft.ServerID) bool {
	turn := n.turnAfter(id)
	if id == "" || turn < 0 || n.priority.Load() == 0 || !n.refuses(ctx, addr) {
		return false
	}
	quiet := n.cfg.Timing.Heartbeat / 4 // raft sends heartbeats after a tenth to a fifth of Timing.Heartbeat
	select {
	case <-ctx.Done():
		return false
	case <-time.After(quiet + time.Duration(turn)*n.cfg.Timing.Heartbeat/2):
	}
	// There is no leader if the candidate before this member was not elected, for example because
	// it lacked entries.
	_, now := n.raft.LeaderWithID()
	return (now == id || now == "") && n.raft.State() == raft.Follower && time.Since(n.raft.LastContact()) >= quiet &&
		n.disk.Refusing() == nil && n.refuses(ctx, addr)
}

// turnAfter returns the position of this member among the voters without the metasrv leader, sorted
// by id. It returns -1 if this member is not among them.
func (n *Node) turnAfter(leader raft.ServerID) int {
	var ids []string
	for _, v := range n.voters() {
		if v.ID != leader {
			ids = append(ids, string(v.ID))
		}
	}
	slices.Sort(ids)
	return slices.Index(ids, n.cfg.MemberID)
}

// refuses reports whether the operating system at an address refuses connections, because no
// process listens there. A missing answer is not a refusal.
func (n *Node) refuses(ctx context.Context, addr raft.ServerAddress) bool {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.Heartbeat/4)
	defer cancel()
	conn, err := n.cfg.Network.Dial(ctx, string(addr))
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
