package raftfsm

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/broken"
	"github.com/metasrv/metasrv/raftfsm/internal/clock"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Barrier returns a state that contains every command acknowledged before the call. It serves the
// decisions of the metasrv leader. Other members return ErrNotLeader. Reads use ReadBarrier.
//
// Barrier reads the commit index and proves that there was no newer leader at the time of the call.
// Then it waits until the state has reached the index. This wait always ends. Only raft's no-op
// entries never reach the state, and they stand at the beginning of a term. LeaderEstablished comes
// after them, and it is applied before Barrier reads the commit index.
func (n *Node) Barrier(ctx context.Context) (state.View, error) {
	if err := n.confirmAsLeader(ctx); err != nil {
		return nil, err
	}
	return n.View(), nil
}

// ReadBarrier returns a state that contains every command acknowledged before the call, on any
// member. A follower asks the metasrv leader for the index, and waits until its own state has
// reached it. It asks after the call has begun, so a pause of either member can't make the answer
// too old.
//
// ReadBarrier returns ErrNotReady if the metasrv leader could not be asked, or could not prove that
// it still leads. It returns ErrNotLeader if this member knows no metasrv leader, or has just lost
// the leadership itself.
func (n *Node) ReadBarrier(ctx context.Context) (state.View, error) {
	if err := n.confirm(ctx); err != nil {
		return nil, err
	}
	return n.View(), nil
}

// confirm waits like ReadBarrier, but creates no view, which would take time.
func (n *Node) confirm(ctx context.Context) error {
	switch {
	case n.leading.Load() != nil || n.raft.State() == raft.Leader:
		return n.confirmAsLeader(ctx)
	case broken.Has("follower"):
		return nil
	}
	return n.await(ctx, n.asks.join(n.askLeader))
}

func (n *Node) confirmAsLeader(ctx context.Context) error {
	if err := n.awaitLeadership(ctx); err != nil {
		return err
	}
	return n.await(ctx, n.rounds.join(n.prove))
}

// await waits until a round has ended and the state has reached its index.
func (n *Node) await(ctx context.Context, r *round) error {
	select {
	case <-r.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if r.err != nil {
		return r.err
	}
	if err := n.fsm.Applied.AwaitPosition(ctx, func(p *machine.Position) bool { return p.Index >= r.index }); err != nil {
		return err
	}
	n.fresh.note(&r.began)
	return nil
}

// round is one exchange that finds the index that the state must reach. All callers that waited
// when it began share it.
type round struct {
	done chan struct{}
	// The other fields may be read once done is closed.
	began clock.Instant
	index uint64
	err   error
}

// rounds runs one exchange at a time. Callers that come during an exchange share the next one.
type rounds struct {
	mu      sync.Mutex
	running bool
	next    *round
	// ended means that no further round begins.
	ended bool
	wg    sync.WaitGroup
}

// join returns a round that begins after the call.
func (rs *rounds) join(exchange func(*round)) *round {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.ended {
		r := &round{done: make(chan struct{}), err: metasrv.ErrNotReady.With("this member is stopping")}
		close(r.done)
		return r
	}
	if rs.next == nil {
		rs.next = &round{done: make(chan struct{})}
	}
	r := rs.next
	if !rs.running {
		rs.running = true
		rs.wg.Go(func() { rs.run(exchange) })
	}
	return r
}

// end refuses further rounds, and waits for the rounds that were joined.
func (rs *rounds) end() {
	rs.mu.Lock()
	rs.ended = true
	rs.mu.Unlock()
	rs.wg.Wait()
}

func (rs *rounds) run(exchange func(*round)) {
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

// prove runs a round on the metasrv leader. It reads the commit index before the proof. Entries
// that are committed later were not acknowledged before the round, so the round doesn't need them.
func (n *Node) prove(r *round) {
	l, ok := n.Leadership()
	if !ok {
		r.err = metasrv.ErrNotLeader.With("member %s is not the metasrv leader", n.cfg.MemberID)
		return
	}
	r.index = n.commitIndex()
	if broken.Has("proof") {
		return
	}
	if r.err = n.proveTerm(n.ctx, l.Term); r.err == nil {
		n.noteFresh(r)
	}
}

// askLeader runs a round on a follower.
func (n *Node) askLeader(r *round) {
	if err := n.Conflict(); err != nil { // an index of the leader's log means nothing here
		r.err = metasrv.ErrNotReady.With("%v", err)
		return
	}
	addr, id := n.raft.LeaderWithID()
	switch string(id) {
	case "":
		r.err = metasrv.ErrNotLeader.With("there is no metasrv leader at present")
		return
	case n.cfg.MemberID:
		r.err = metasrv.ErrNotReady.With("member %s is taking over as metasrv leader", n.cfg.MemberID)
		return
	}
	response, err := n.leaderLink.Ask(n.ctx, string(addr), n.cfg.Timing.PeerTimeout, n.barrierRequest(string(id)))
	if err != nil {
		r.err = metasrv.ErrNotReady.With("member %s can't check that its state is current, because the metasrv leader %s did not confirm it: %v",
			n.cfg.MemberID, id, err)
		return
	}
	r.index = response.GetBarrier().GetIndex()
	n.noteFresh(r)
}

// noteFresh records that the state is complete up to a round, if the state has reached its index
// already. await may not do that: the round may serve only other members, or its callers may have
// given up.
func (n *Node) noteFresh(r *round) {
	if n.fsm.Applied.Index() >= r.index {
		n.fresh.note(&r.began)
	}
}

// answerBarrier answers a follower that asks for the index of a barrier. It waits while this member
// takes over as metasrv leader, because its commit index may be old until then. The follower gives
// up after PeerTimeout. answerBarrier ends earlier, so that the follower learns why there is no
// index.
func (n *Node) answerBarrier(ctx context.Context) *peerpb.Response {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.PeerTimeout*3/4)
	defer cancel()
	if err := n.awaitLeadership(ctx); err != nil {
		return &peerpb.Response{Error: err.Error()}
	}
	r := n.rounds.join(n.prove)
	select {
	case <-r.done:
	case <-ctx.Done():
		return &peerpb.Response{Error: "the metasrv leader could not prove in time that it still leads"}
	}
	if r.err != nil {
		return &peerpb.Response{Error: r.err.Error()}
	}
	return &peerpb.Response{Barrier: &peerpb.BarrierResponse{Index: r.index}}
}

func (n *Node) barrierRequest(to string) *peerpb.Request {
	return n.addressed(to, &peerpb.Request{Request: &peerpb.Request_Barrier{Barrier: &peerpb.BarrierRequest{}}})
}
