package raftfsm

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// readIndex implements linearizable reads with raft's ReadIndex protocol. The metasrv leader reads
// its commit index, and confirms its leadership with a quorum. A member serves the read once it has
// applied that index.
type readIndex struct {
	id          string
	timing      Timing
	applied     *fsm.AppliedState
	life        *lifecycle
	self        *localMember
	group       *raftGroup
	peers       *peerClient
	links       *linkMonitor
	leader      *leaderState
	commitGuard *commitGuard

	// leaderRounds batches the leader's quorum checks.
	leaderRounds *readIndexBatcher
	// followerRounds batches a follower's read index requests.
	followerRounds *readIndexBatcher
	freshness      freshnessTracker
}

// barrier waits until this member has applied all commands acknowledged before the call. It is
// Node.ReadBarrier without the cost of creating a view.
func (ri *readIndex) barrier(ctx context.Context) error {
	if ri.leader.isLeader() || ri.group.raft.State() == raft.Leader {
		return ri.leaderBarrier(ctx)
	}
	return ri.awaitRound(ctx, ri.followerRounds.joinNextRound())
}

func (ri *readIndex) leaderBarrier(ctx context.Context) error {
	if err := ri.leader.awaitLeadership(ctx); err != nil {
		return err
	}
	return ri.awaitRound(ctx, ri.leaderRounds.joinNextRound())
}

// awaitRound waits until r has completed and its read index is applied.
func (ri *readIndex) awaitRound(ctx context.Context, r *readIndexRound) error {
	select {
	case <-r.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if r.err != nil {
		return r.err
	}
	if err := ri.applied.AwaitPosition(ctx, func(p *machine.Position) bool { return p.Index >= r.index }); err != nil {
		return err
	}
	ri.freshness.record(&r.began)
	return nil
}

// runLeaderRound determines the read index for r on the metasrv leader: it reads the commit index,
// and then confirms the leadership. Entries committed in between may be left out, because they were
// not acknowledged when the reads began.
func (ri *readIndex) runLeaderRound(r *readIndexRound) {
	l, ok := ri.leader.current()
	if !ok {
		r.err = metasrv.ErrNotLeader.With("member %s is not the metasrv leader", ri.id)
		return
	}
	r.index = ri.group.commitIndex()
	if r.err = ri.confirmLeadership(ri.life.ctx, r.links, l.Term); r.err == nil {
		ri.recordFreshnessIfApplied(r)
	}
}

// runFollowerRound fetches the read index for r from the metasrv leader.
func (ri *readIndex) runFollowerRound(r *readIndexRound) {
	if err := ri.commitGuard.conflictError(); err != nil { // the logs have diverged, so the leader's index is meaningless
		r.err = metasrv.ErrNotReady.With("%v", err)
		return
	}
	addr, id := ri.group.raft.LeaderWithID()
	switch string(id) {
	case "":
		r.err = metasrv.ErrNotLeader.With("there is no metasrv leader at present")
		return
	case ri.id:
		r.err = metasrv.ErrNotReady.With("member %s is taking over as metasrv leader", ri.id)
		return
	}
	response, err := r.links.to(ri.peers.client, id).Call(ri.life.ctx, string(addr), ri.timing.PeerTimeout, ri.barrierRequest(string(id)))
	if err != nil {
		r.err = metasrv.ErrNotReady.With("member %s can't check that its state is current, because the metasrv leader %s did not confirm it: %v",
			ri.id, id, err)
		return
	}
	r.index = response.GetBarrier().GetIndex()
	ri.recordFreshnessIfApplied(r)
}

// followerRoundTrip estimates the network's share of a follower's round. The metasrv leader may
// have to ask a majority, which is about as far from it as from this member.
func (ri *readIndex) followerRoundTrip() time.Duration {
	_, leader := ri.group.raft.LeaderWithID()
	return max(ri.links.fastestRoundTripTo(leader), ri.links.quorumRoundTrip())
}

// recordFreshnessIfApplied records that the state was up to date when r began, if r's read index is
// already applied. Normally a local reader records this in awaitRound. But a round may have no
// local reader, because it serves followers or its readers gave up.
func (ri *readIndex) recordFreshnessIfApplied(r *readIndexRound) {
	if ri.applied.Index() >= r.index {
		ri.freshness.record(&r.began)
	}
}

// serveFollower handles a follower's read index request. A newly elected leader first waits for the
// first entry of its term, because its commit index may be stale until then. The timeout is shorter
// than the follower's, so that the follower receives the reason for a failure.
func (ri *readIndex) serveFollower(ctx context.Context, request *peerpb.BarrierRequest) *peerpb.Response {
	ctx, cancel := context.WithTimeout(ctx, ri.timing.PeerTimeout*3/4)
	defer cancel()
	if err := ri.leader.awaitLeadership(ctx); err != nil {
		return &peerpb.Response{Error: err.Error()}
	}
	if index, confirmed := ri.confirmWithRequester(request); confirmed {
		return &peerpb.Response{Barrier: &peerpb.BarrierResponse{Index: index}}
	}
	r := ri.leaderRounds.joinNextRound()
	select {
	case <-r.done:
	case <-ctx.Done():
		return &peerpb.Response{Error: "the metasrv leader could not confirm in time that it still leads"}
	}
	if r.err != nil {
		return &peerpb.Response{Error: r.err.Error()}
	}
	return &peerpb.Response{Barrier: &peerpb.BarrierResponse{Index: r.index}}
}

// confirmWithRequester returns the read index for a follower that is a majority together with this
// leader. Neither was in a newer term when the follower's reads began, so no newer leader existed.
// That says nothing about later reads, so the result must not be shared with them.
func (ri *readIndex) confirmWithRequester(request *peerpb.BarrierRequest) (index uint64, confirmed bool) {
	l, leads := ri.leader.current()
	if !leads || request.GetTerm() == 0 || request.GetTerm() > l.Term {
		return 0, false
	}
	index = ri.group.commitIndex()
	others, need := otherVotersForQuorum(ri.group.voters(), ri.id)
	votes := slices.ContainsFunc(others, func(s raft.Server) bool { return string(s.ID) == request.GetMemberId() })
	return index, votes && need == 1 && ri.checkOwnTerm(l.Term) == nil
}

func (ri *readIndex) barrierRequest(to string) *peerpb.Request {
	barrier := &peerpb.BarrierRequest{MemberId: ri.id, Term: ri.group.raft.CurrentTerm()}
	return ri.self.withRecipient(to, &peerpb.Request{Request: &peerpb.Request_Barrier{Barrier: barrier}})
}

// close waits for the rounds in progress, and closes the connections.
func (ri *readIndex) close() {
	ri.leaderRounds.close()
	ri.followerRounds.close()
}
