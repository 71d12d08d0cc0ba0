package raftfsm

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// withoutRefresh keeps members from requesting barriers by themselves.
func withoutRefresh(c *cluster) { c.timing.Fresh = 0 }

// refused reports whether a barrier was refused because there is no known metasrv leader, or
// because the leader can't confirm its leadership.
func refused(err error) bool {
	return errors.Is(err, metasrv.ErrNotReady) || errors.Is(err, metasrv.ErrNotLeader)
}

// calm prevents elections while connections are cut or slow.
func (c *cluster) calm() {
	c.t.Helper()
	c.leader()
	for _, n := range c.nodes {
		r := n.group.raft.ReloadableConfig()
		r.HeartbeatTimeout, r.ElectionTimeout = time.Minute, time.Minute
		if err := n.group.raft.ReloadConfig(r); err != nil {
			c.t.Fatal(err)
		}
	}
}

// followers returns the running members that don't lead, after they have heard of the leader.
func (c *cluster) followers() []*Node {
	c.t.Helper()
	at, _ := c.leader()
	var nodes []*Node
	for i, n := range c.nodes {
		if i == at || n == nil {
			continue
		}
		eventually(c.t, "each follower knows the metasrv leader", func() bool {
			_, id := n.group.raft.LeaderWithID()
			return id != ""
		})
		nodes = append(nodes, n)
	}
	return nodes
}

// A barrier on any member sees every write that was acknowledged before it. That holds with many
// concurrent barriers and writes, and while the leadership changes.
func TestReadBarrierSeesAcknowledgedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := within(t, time.Minute)
		var wg sync.WaitGroup
		for w, n := range append(c.followers(), c.followers()...) {
			wg.Go(func() {
				for i := range 50 {
					k := key(w*100 + i)
					retry(ctx, t, func() error { return c.putAnywhere(ctx, k) })
					retry(ctx, t, func() error {
						view, err := n.ReadBarrier(ctx)
						if err == nil && get(view, k) != "v" {
							t.Errorf("%s is not in the view of a barrier behind its write", k)
						}
						return err
					})
				}
			})
		}
		wg.Wait()
	})
}

// Regular checks of the members take no view. After each view, the machine would copy every page
// that it changes.
func TestPeriodicChecksTakeNoView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withoutRefresh)
		ctx := within(t, time.Minute)
		for _, n := range c.followers() {
			n.fsm.Applied.ResetReadCount()
			retry(ctx, t, func() error { return n.readIndex.barrier(ctx) })
			if _, known := n.Age(); !known {
				t.Error("a member that has asked the metasrv leader doesn't know how old its state is")
			}
			n.handleClusterInfoRequest(&peerpb.HistoryRequest{MemberId: "x"})
			if n.fsm.Applied.ResetReadCount() {
				t.Error("a look that repeats took a view")
			}
		}
	})
}

// retry repeats f until a metasrv leader has responded.
func retry(ctx context.Context, t *testing.T, f func() error) {
	for {
		err := f()
		switch {
		case err == nil:
			return
		case ctx.Err() != nil, !errors.Is(err, metasrv.ErrNotLeader) && !errors.Is(err, metasrv.ErrNotReady) && !errors.Is(err, metasrv.ErrOutcomeUnknown):
			t.Error(err)
			return
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// putAnywhere writes to the member that is the metasrv leader.
func (c *cluster) putAnywhere(ctx context.Context, key string) error {
	for _, n := range c.nodes {
		if _, leads := n.Leadership(); leads {
			_, err := put(ctx, n, key, "v")
			return err
		}
	}
	return metasrv.ErrNotLeader
}

// gate lets a test hold back the responses that a member gets from the metasrv leader.
type gate struct {
	held  chan struct{}
	asked chan struct{}
}

// hold delays the responses of the metasrv leader to a member: they are sent, but don't arrive.
// release lets them arrive.
func hold(n *Node) (asked <-chan struct{}, release func()) {
	g := &gate{held: make(chan struct{}), asked: make(chan struct{}, 64)}
	client := peernet.NewClient(func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := n.group.mux.DialPeer(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &gatedConn{Conn: conn, gate: g}, nil
	}, n.cfg.Timing.PeerTimeout)
	n.readIndex.followerRounds.closeIdleLinks()
	_, leader := n.group.raft.LeaderWithID()
	n.readIndex.followerRounds.idle = []memberLinks{{leader: &peernet.Link{Client: client}}}
	return g.asked, func() { close(g.held) }
}

type gatedConn struct {
	net.Conn
	gate *gate
}

func (c *gatedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == nil {
		c.gate.asked <- struct{}{}
		<-c.gate.held
	}
	return n, err
}

// Rule 3 on a follower: a response of the metasrv leader counts only for callers that waited when
// the request was sent. Callers that come before the response arrives share the next request.
func TestReadBarrierAsksAfterItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withoutRefresh)
		_, leader := c.leader()
		n := c.followers()[0]
		ctx := within(t, 30*time.Second)
		if _, err := put(ctx, leader, "x", "1"); err != nil {
			t.Fatal(err)
		}
		asked, release := hold(n)
		type result struct {
			x   string
			err error
		}
		read := func(responses chan<- result) {
			view, err := n.ReadBarrier(ctx)
			if err != nil {
				responses <- result{err: err}
				return
			}
			responses <- result{x: get(view, "x")}
		}
		early, late := make(chan result, 1), make(chan result, 8)
		go read(early)
		<-asked
		if _, err := put(ctx, leader, "x", "2"); err != nil {
			t.Fatal(err)
		}
		for range cap(late) {
			go read(late)
		}
		eventually(t, "the late ones wait", func() bool {
			n.readIndex.followerRounds.mu.Lock()
			defer n.readIndex.followerRounds.mu.Unlock()
			return n.readIndex.followerRounds.next != nil
		})
		release()
		if a := <-early; a.err != nil {
			t.Error(a.err)
		}
		for range cap(late) {
			if a := <-late; a.err != nil || a.x != "2" {
				t.Errorf("a barrier after the write of 2 has %s: %v", a.x, a.err)
			}
		}
		if n := len(asked); n > cap(late)-1 {
			t.Errorf("%d exchanges for %d who waited together", n, cap(late))
		}
	})
}

// A follower waits until its own state has the index. The response of the metasrv leader alone is
// not enough.
func TestReadBarrierWaitsForItsOwnState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withoutRefresh)
		_, leader := c.leader()
		n := c.followers()[0]
		ctx := within(t, 30*time.Second)
		n.fsm.Checkpoints.PauseApply() // its state doesn't change until the next checkpoint
		if _, err := put(ctx, leader, "x", "1"); err != nil {
			t.Fatal(err)
		}
		short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		view, err := n.ReadBarrier(short)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a barrier on a state that lacks the write returned %v, %v", view, err)
		}
		if err := n.fsm.Checkpoints.Flush(); err != nil {
			t.Fatal(err)
		}
		if view, err = n.ReadBarrier(ctx); err != nil || get(view, "x") != "1" {
			t.Errorf("after that: %v", err)
		}
	})
}

// Rule 2 for barriers of followers: the metasrv leader serves none before its term is established.
func TestReadBarrierWaitsForTheTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withoutRefresh, func(c *cluster) { c.timing.PeerTimeout = 100 * time.Millisecond })
		c.calm()
		_, leader := c.leader()
		n := c.followers()[0]
		if _, err := n.ReadBarrier(within(t, 10*time.Second)); err != nil {
			t.Fatal(err)
		}
		l := leader.leader.term.Swap(nil) // as between the election and the take-over
		// The response of the metasrv leader may come after the timeout of the exchange.
		eventually(t, "the member says why it can't read", func() bool {
			_, err := n.ReadBarrier(within(t, 10*time.Second))
			if !refused(err) {
				t.Fatalf("barrier before the take-over: %v, want ErrNotReady", err)
			}
			return strings.Contains(err.Error(), "is taking over")
		})
		leader.leader.beginTerm(*l)
		eventually(t, "barriers after the take-over", func() bool {
			_, err := n.ReadBarrier(within(t, 10*time.Second))
			return err == nil
		})
	})
}

// A metasrv leader was deposed while it was cut off. It serves no barrier, neither its own nor one
// of a member that still follows it.
func TestDeposedLeaderServesNoBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5, withoutRefresh, func(c *cluster) { c.timing.PeerTimeout = 300 * time.Millisecond })
		c.calm()
		at, leader := c.leader()
		l, _ := leader.Leadership()
		n := c.followers()[0]
		terms := map[string]uint64{n.cfg.RaftAddr: l.Term}
		for i, s := range c.servers {
			if i != at && c.nodes[i] != n {
				terms[s.RaftAddr] = l.Term + 1 // as after an election of which the leader has not heard
			}
		}
		fakeTermResponses(leader, terms)
		if _, err := leader.ReadBarrier(within(t, 10*time.Second)); !errors.Is(err, metasrv.ErrNotLeader) {
			t.Errorf("barrier on a deposed leader: %v, want ErrNotLeader", err)
		}
		if _, err := n.ReadBarrier(within(t, 10*time.Second)); !refused(err) {
			t.Errorf("barrier that asks a deposed leader: %v, want ErrNotReady", err)
		}
	})
}

// A member that is cut off from the metasrv leader serves no linearizable read, and reports that
// its state gets older.
func TestCutOffMemberTellsItsAge(t *testing.T) { synctest.Test(t, cutOffMemberTellsItsAge) }

func cutOffMemberTellsItsAge(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) {
		c.timing.PeerTimeout, c.timing.Fresh = 200*time.Millisecond, 20*time.Millisecond
	})
	c.calm()
	_, leader := c.leader()
	n := c.followers()[0]
	eventually(t, "the age is known", func() bool { _, known := n.Age(); return known })
	c.net.Cut(n.cfg.RaftAddr)
	cut := time.Now()
	if _, err := n.ReadBarrier(within(t, 10*time.Second)); !refused(err) {
		t.Errorf("barrier on a member that is cut off: %v, want ErrNotReady", err)
	}
	if _, err := put(within(t, 30*time.Second), leader, "x", "1"); err != nil {
		t.Fatal(err)
	}
	acknowledged := time.Now()
	eventually(t, "the age tells of the write that is missing", func() bool {
		before := time.Now()
		age, _ := n.Age()
		if get(n.View(), "x") == "1" {
			t.Fatal("the write reached a member that is cut off")
		}
		if before.Add(-age).After(acknowledged) {
			t.Fatalf("%s after the write the member says that it lacks only what is newer than %s", before.Sub(acknowledged), age)
		}
		return age > time.Since(cut) && age > 300*time.Millisecond
	})
	c.net.Heal(n.cfg.RaftAddr)
	eventually(t, "the member is current again", func() bool {
		age, known := n.Age()
		return known && age < time.Since(acknowledged) && get(n.View(), "x") == "1"
	})
}

// A leadership check first asks the voters that responded last time. If they stop, it must succeed
// without them.
func TestReadIndexAsksOtherVotersWhenOneStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withoutRefresh)
		c.calm()
		_, leader := c.leader()
		if _, err := leader.Barrier(within(t, 10*time.Second)); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.followers() {
			c.net.Cut(n.cfg.RaftAddr)
			if _, err := leader.Barrier(within(t, 10*time.Second)); err != nil {
				t.Errorf("with member %s cut off: %v", n.cfg.MemberID, err)
			}
			c.net.Heal(n.cfg.RaftAddr)
		}
	})
}
