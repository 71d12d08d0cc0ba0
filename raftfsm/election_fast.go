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
// have heard of a leader. Followers campaign one after the other, in the order of their ids,
// because simultaneous candidates split the votes. An unnecessary election does no harm except for
// a pause.

// raftProtocol is the version of raft's messages that this build speaks.
const raftProtocol = raft.ProtocolVersionMax

// campaignOnLeaderExit starts an election whenever the process of the metasrv leader has ended. It
// runs until ctx ends.
func (el *elections) campaignOnLeaderExit(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-el.group.mux.Lost():
		}
		addr, id := el.group.raft.LeaderWithID()
		if !el.isLeaderGone(ctx, addr, id) {
			continue
		}
		el.log.Info("the process of the metasrv leader has ended, so this member starts an election", "leader", string(id), "raft_addr", string(addr))
		err := el.group.trans.TimeoutNow(raft.ServerID(el.id), raft.ServerAddress(el.self.raftAddr()),
			&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raftProtocol}}, &raft.TimeoutNowResponse{})
		if err != nil {
			el.log.Warn("this member could not start an election at once", "error", err)
		}
	}
}

// isLeaderGone waits for a time that grows with campaignRank. Then it reports whether a metasrv
// leader is gone and has no successor.
func (el *elections) isLeaderGone(ctx context.Context, addr raft.ServerAddress, id raft.ServerID) bool {
	rank := el.campaignRank(id)
	if id == "" || rank < 0 || el.steering.leaderPriority() == 0 || !el.refusesConnections(ctx, addr) {
		return false
	}
	quiet := el.timing.Heartbeat / 4 // raft sends heartbeats after a tenth to a fifth of Timing.Heartbeat
	select {
	case <-ctx.Done():
		return false
	case <-time.After(quiet + time.Duration(rank)*el.timing.Heartbeat/2):
	}
	// There is no leader if the candidate before this member was not elected, for example because
	// it lacked entries.
	_, now := el.group.raft.LeaderWithID()
	return (now == id || now == "") && el.group.raft.State() == raft.Follower && time.Since(el.group.raft.LastContact()) >= quiet &&
		el.disk.Refusing() == nil && el.refusesConnections(ctx, addr)
}

// campaignRank returns the position of this member among the voters without the metasrv leader,
// sorted by id. It returns -1 if this member is not among them.
func (el *elections) campaignRank(leader raft.ServerID) int {
	var ids []string
	for _, v := range el.group.voters() {
		if v.ID != leader {
			ids = append(ids, string(v.ID))
		}
	}
	slices.Sort(ids)
	return slices.Index(ids, el.id)
}

// refusesConnections reports whether the operating system at an address refuses connections,
// because no process listens there. A missing response is not a refusal.
func (el *elections) refusesConnections(ctx context.Context, addr raft.ServerAddress) bool {
	ctx, cancel := context.WithTimeout(ctx, el.timing.Heartbeat/4)
	defer cancel()
	conn, err := el.network.Dial(ctx, string(addr))
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
