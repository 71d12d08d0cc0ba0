package raftfsm

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// When the metasrv leader's process exits, its operating system closes its connections and refuses
// new ones. A follower that observes both starts an election immediately. Waiting for missed
// heartbeats would take up to three times Timing.Heartbeat, because members withhold votes that
// long after leader contact. If the whole machine fails, nothing refuses connections, and raft's
// normal timeouts apply.
//
// Raft has no API to start an election, so the follower sends itself TimeoutNow, the message of a
// leadership transfer. In such an election, members vote despite recent leader contact. Followers
// campaign in the order of their ids to avoid split votes. An unnecessary election only causes a
// short pause.

// raftProtocolVersion is the raft protocol version that this build uses.
const raftProtocolVersion = raft.ProtocolVersionMax

// campaignOnLeaderExit starts an election whenever the metasrv leader's process has exited. It runs
// until ctx is done.
func (el *electionManager) campaignOnLeaderExit(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-el.group.mux.ConnClosedEvents():
		}
		addr, id := el.group.raft.LeaderWithID()
		if !el.isLeaderGone(ctx, addr, id) {
			continue
		}
		el.log.Info("the process of the metasrv leader has ended, so this member starts an election", "leader", string(id), "raft_addr", string(addr))
		el.campaign()
	}
}

// campaignInTerm starts an election for a metasrv leader that has stepped down, unless its term is
// over.
func (el *electionManager) campaignInTerm(term uint64) {
	if term == 0 || term != el.group.raft.CurrentTerm() || el.group.raft.State() != raft.Follower || el.disk.CheckWritable() != nil {
		return
	}
	el.log.Info("the metasrv leader has stepped down, so this member starts an election", "term", term)
	el.campaign()
}

func (el *electionManager) campaign() {
	err := el.group.trans.TimeoutNow(raft.ServerID(el.id), raft.ServerAddress(el.self.raftAddr()),
		&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raftProtocolVersion}}, &raft.TimeoutNowResponse{})
	if err != nil {
		el.log.Warn("this member could not start an election at once", "error", err)
	}
}

// isLeaderGone reports whether the process of leader id has exited and no successor is elected. It
// first waits according to campaignRank, so that followers campaign one at a time.
func (el *electionManager) isLeaderGone(ctx context.Context, addr raft.ServerAddress, id raft.ServerID) bool {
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
	// An empty leader id means that another follower has campaigned without winning, for example
	// because its log was behind. This member must campaign in that case too.
	_, now := el.group.raft.LeaderWithID()
	return (now == id || now == "") && el.group.raft.State() == raft.Follower && time.Since(el.group.raft.LastContact()) >= quiet &&
		el.disk.CheckWritable() == nil && el.refusesConnections(ctx, addr)
}

// campaignRank returns this member's index in the sorted ids of all voters except leader. It
// returns -1 if this member is not among them.
func (el *electionManager) campaignRank(leader raft.ServerID) int {
	var ids []string
	for _, v := range el.group.voters() {
		if v.ID != leader {
			ids = append(ids, string(v.ID))
		}
	}
	slices.Sort(ids)
	return slices.Index(ids, el.id)
}

// refusesConnections reports whether dialling addr fails with ECONNREFUSED, which means that no
// process listens there. A timeout doesn't count.
func (el *electionManager) refusesConnections(ctx context.Context, addr raft.ServerAddress) bool {
	ctx, cancel := context.WithTimeout(ctx, el.timing.Heartbeat/4+el.roundTrip())
	defer cancel()
	conn, err := el.network.Dial(ctx, string(addr))
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
