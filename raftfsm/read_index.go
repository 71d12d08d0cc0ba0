package raftfsm

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/broken"
	"github.com/metasrv/metasrv/raftfsm/internal/clock"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// readIndex implements linearizable reads with raft's ReadIndex protocol. The metasrv leader reads
// its commit index, and confirms its leadership with a quorum. A member serves the read once it has
// applied that index.
type readIndex struct {
	id          string
	timing      Timing
	applied     *fsm.Applied
	life        *lifecycle
	self        *localMember
	group       *raftGroup
	peers       *peerClient
	leader      *leaderState
	commitGuard *commitGuard

	// A metasrv leader confirms its leadership in leaderRounds, over voterLinks.
	leaderRounds readRounds
	voterLinks   voterLinks
	// A follower gets the read index in followerRounds, over leaderLink.
	followerRounds readRounds
	leaderLink     peernet.Link
	fresh          freshness
}

// confirm waits like ReadBarrier, but creates no view, which would take time.
func (ri *readIndex) confirm(ctx context.Context) error {
	switch {
	case ri.leader.isLeader() || ri.group.raft.State() == raft.Leader:
		return ri.confirmAsLeader(ctx)
	case broken.Has("follower"):
		return nil
	}
	return ri.await(ctx, ri.followerRounds.join(ri.runFollowerRound))
}

func (ri *readIndex) confirmAsLeader(ctx context.Context) error {
	if err := ri.leader.await(ctx); err != nil {
		return err
	}
	return ri.await(ctx, ri.leaderRounds.join(ri.runLeaderRound))
}

// await waits until a round has ended and the state has reached its index.
func (ri *readIndex) await(ctx context.Context, r *readRound) error {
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
	ri.fresh.record(&r.began)
	return nil
}

// readRound is one request for a read index. All callers that waited when it began share it.
type readRound struct {
	done chan struct{}
	// The other fields may be read once done is closed.
	began clock.Instant
	index uint64
	err   error
}

// readRounds runs one readRound at a time. Callers that arrive during a round share the next round.
type readRounds struct {
	mu      sync.Mutex
	running bool
	next    *readRound
	// ended means that no further round begins.
	ended bool
	wg    sync.WaitGroup
}

// join returns a round that begins after the call.
func (rs *readRounds) join(exchange func(*readRound)) *readRound {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.ended {
		r := &readRound{done: make(chan struct{}), err: metasrv.ErrNotReady.With("this member is stopping")}
		close(r.done)
		return r
	}
	if rs.next == nil {
		rs.next = &readRound{done: make(chan struct{})}
	}
	r := rs.next
	if !rs.running {
		rs.running = true
		rs.wg.Go(func() { rs.run(exchange) })
	}
	return r
}

// close refuses further rounds, and waits for the rounds that were joined.
func (rs *readRounds) close() {
	rs.mu.Lock()
	rs.ended = true
	rs.mu.Unlock()
	rs.wg.Wait()
}

func (rs *readRounds) run(exchange func(*readRound)) {
	for {
		rs.mu.Lock()
		r := rs.next
		rs.next = nil
		rs.running = r != nil
		rs.mu.Unlock()
		if r == nil {
			return
		}
		r.began = clock.Now()
		exchange(r)
		close(r.done)
	}
}

// runLeaderRound runs a round on the metasrv leader. It reads the commit index before the
// leadership check. Entries that are committed later were not acknowledged before the round, so the
// round doesn't need them.
func (ri *readIndex) runLeaderRound(r *readRound) {
	l, ok := ri.leader.current()
	if !ok {
		r.err = metasrv.ErrNotLeader.With("member %s is not the metasrv leader", ri.id)
		return
	}
	r.index = ri.group.commitIndex()
	if broken.Has("proof") {
		return
	}
	if r.err = ri.confirmLeadership(ri.life.ctx, l.Term); r.err == nil {
		ri.markFresh(r)
	}
}

// runFollowerRound runs a round on a follower.
func (ri *readIndex) runFollowerRound(r *readRound) {
	if err := ri.commitGuard.conflictError(); err != nil { // an index of the leader's log means nothing here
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
	response, err := ri.leaderLink.Ask(ri.life.ctx, string(addr), ri.timing.PeerTimeout, ri.barrierRequest(string(id)))
	if err != nil {
		r.err = metasrv.ErrNotReady.With("member %s can't check that its state is current, because the metasrv leader %s did not confirm it: %v",
			ri.id, id, err)
		return
	}
	r.index = response.GetBarrier().GetIndex()
	ri.markFresh(r)
}

// markFresh records that the state was current at the start of a round, if the read index is
// applied already. await may not do that: the round may serve only other members, or its callers
// may have given up.
func (ri *readIndex) markFresh(r *readRound) {
	if ri.applied.Index() >= r.index {
		ri.fresh.record(&r.began)
	}
}

// serveFollower responds to a follower that asks for the read index. It waits while this member
// takes over as metasrv leader, because its commit index may be old until then. The follower gives
// up after PeerTimeout. serveFollower ends earlier, so that the follower learns why there is no
// index.
func (ri *readIndex) serveFollower(ctx context.Context) *peerpb.Response {
	ctx, cancel := context.WithTimeout(ctx, ri.timing.PeerTimeout*3/4)
	defer cancel()
	if err := ri.leader.await(ctx); err != nil {
		return &peerpb.Response{Error: err.Error()}
	}
	r := ri.leaderRounds.join(ri.runLeaderRound)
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

func (ri *readIndex) barrierRequest(to string) *peerpb.Request {
	return ri.self.withRecipient(to, &peerpb.Request{Request: &peerpb.Request_Barrier{Barrier: &peerpb.BarrierRequest{}}})
}

// close waits for the rounds in progress, and closes the connections.
func (ri *readIndex) close() {
	ri.leaderRounds.close()
	ri.followerRounds.close()
	ri.voterLinks.close()
	ri.leaderLink.Close()
}
