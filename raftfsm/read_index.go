package raftfsm

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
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
	applied     *fsm.AppliedState
	life        *lifecycle
	self        *localMember
	group       *raftGroup
	peers       *peerClient
	leader      *leaderState
	commitGuard *commitGuard

	// leaderRounds batches the leader's quorum checks. voterLinks holds the connections for them.
	leaderRounds readIndexBatcher
	voterLinks   voterLinks
	// followerRounds batches a follower's read index requests. leaderLink is the connection for
	// them.
	followerRounds readIndexBatcher
	leaderLink     peernet.Link
	freshness      freshnessTracker
}

// barrier waits until this member has applied all commands acknowledged before the call. It is
// Node.ReadBarrier without the cost of creating a view.
func (ri *readIndex) barrier(ctx context.Context) error {
	if ri.leader.isLeader() || ri.group.raft.State() == raft.Leader {
		return ri.leaderBarrier(ctx)
	}
	return ri.awaitRound(ctx, ri.followerRounds.joinNextRound(ri.runFollowerRound))
}

func (ri *readIndex) leaderBarrier(ctx context.Context) error {
	if err := ri.leader.awaitLeadership(ctx); err != nil {
		return err
	}
	return ri.awaitRound(ctx, ri.leaderRounds.joinNextRound(ri.runLeaderRound))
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

// readIndexRound is one read index request, shared by all readers that were waiting when it
// started.
type readIndexRound struct {
	done chan struct{}
	// The other fields may be read once done is closed.
	began clock.Instant
	index uint64
	err   error
}

// readIndexBatcher runs one readIndexRound at a time. Callers that arrive during a round share the
// next round.
type readIndexBatcher struct {
	mu      sync.Mutex
	running bool
	next    *readIndexRound
	// closed is set by close. No new rounds are accepted afterwards.
	closed bool
	wg     sync.WaitGroup
}

// joinNextRound returns the next round that has not started yet, and schedules it if necessary.
func (rs *readIndexBatcher) joinNextRound(exchange func(*readIndexRound)) *readIndexRound {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.closed {
		r := &readIndexRound{done: make(chan struct{}), err: metasrv.ErrNotReady.With("this member is stopping")}
		close(r.done)
		return r
	}
	if rs.next == nil {
		rs.next = &readIndexRound{done: make(chan struct{})}
	}
	r := rs.next
	if !rs.running {
		rs.running = true
		rs.wg.Go(func() { rs.run(exchange) })
	}
	return r
}

// close rejects new rounds and waits for the pending ones to finish.
func (rs *readIndexBatcher) close() {
	rs.mu.Lock()
	rs.closed = true
	rs.mu.Unlock()
	rs.wg.Wait()
}

func (rs *readIndexBatcher) run(exchange func(*readIndexRound)) {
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
	if r.err = ri.confirmLeadership(ri.life.ctx, l.Term); r.err == nil {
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
	response, err := ri.leaderLink.Call(ri.life.ctx, string(addr), ri.timing.PeerTimeout, ri.barrierRequest(string(id)))
	if err != nil {
		r.err = metasrv.ErrNotReady.With("member %s can't check that its state is current, because the metasrv leader %s did not confirm it: %v",
			ri.id, id, err)
		return
	}
	r.index = response.GetBarrier().GetIndex()
	ri.recordFreshnessIfApplied(r)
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
func (ri *readIndex) serveFollower(ctx context.Context) *peerpb.Response {
	ctx, cancel := context.WithTimeout(ctx, ri.timing.PeerTimeout*3/4)
	defer cancel()
	if err := ri.leader.awaitLeadership(ctx); err != nil {
		return &peerpb.Response{Error: err.Error()}
	}
	r := ri.leaderRounds.joinNextRound(ri.runLeaderRound)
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
