package raftfsm

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// fakeTermResponses simulates the responses of the other members when a member asks for their
// terms. An address without a term doesn't respond.
func fakeTermResponses(n *Node, terms map[string]uint64) {
	n.readIndex.leaderRounds.wg.Wait() // members that the last leadership check did not wait for are still being asked
	n.readIndex.leaderRounds.closeIdleLinks()
	n.peers.client.Close()
	n.peers.client = peernet.NewClient(func(_ context.Context, addr string) (net.Conn, error) {
		term, responses := terms[addr]
		if !responses {
			return nil, errors.New("unreachable")
		}
		near, far := net.Pipe()
		n.life.wg.Go(func() {
			defer context.AfterFunc(n.life.ctx, func() { _ = far.Close() })()
			defer func() { _ = far.Close() }()
			peernet.Serve(n.life.ctx, far, func(context.Context, *peerpb.Request) *peerpb.Response {
				return &peerpb.Response{Term: &peerpb.TermResponse{Term: term}}
			})
		})
		return near, nil
	}, 200*time.Millisecond)
}

// Rule 3: responses to earlier messages prove nothing. A metasrv leader that was paused still
// believes that it leads. Only the current terms of the voters show whether it does.
func TestBarrierAsksForTheCurrentTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withoutRefresh)
		at, leader := c.leader()
		l, _ := leader.Leadership()
		b, d := c.servers[(at+1)%3].RaftAddr, c.servers[(at+2)%3].RaftAddr
		for _, test := range []struct {
			name  string
			terms map[string]uint64
			want  error
		}{
			{"all in the term", map[string]uint64{b: l.Term, d: l.Term}, nil},
			{"one in the term, one silent", map[string]uint64{b: l.Term}, nil},
			{"one that hasn't heard of the term yet", map[string]uint64{d: l.Term - 1}, nil},
			{"both in a newer term", map[string]uint64{b: l.Term + 1, d: l.Term + 1}, metasrv.ErrNotLeader},
			{"one in a newer term, one silent", map[string]uint64{b: l.Term + 1}, metasrv.ErrNotLeader},
			{"both silent", nil, metasrv.ErrNotReady},
		} {
			fakeTermResponses(leader, test.terms)
			if _, err := leader.Barrier(within(t, 5*time.Second)); !errors.Is(err, test.want) {
				t.Errorf("%s: barrier: %v, want %v", test.name, err, test.want)
			}
		}
	})
}

// Rule 2: nothing is served until LeaderEstablished of the term is applied.
func TestBarrierWaitsForTheTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		_, n := c.leader()
		l := n.leader.term.Swap(nil) // as between the election and the take-over
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := n.Barrier(ctx); !errors.Is(err, metasrv.ErrNotReady) {
			t.Errorf("barrier before the take-over: %v, want ErrNotReady", err)
		}
		if _, err := put(ctx, n, "x", "1"); !errors.Is(err, metasrv.ErrNotReady) {
			t.Errorf("write before the take-over: %v, want ErrNotReady", err)
		}
		var late readIndexRound // it was joined before the leadership ended
		if n.readIndex.runLeaderRound(&late); !errors.Is(late.err, metasrv.ErrNotLeader) {
			t.Errorf("read index without the leadership: %v, want ErrNotLeader", late.err)
		}
		n.leader.beginTerm(*l)
		if _, err := n.Barrier(t.Context()); err != nil {
			t.Errorf("barrier after the take-over: %v", err)
		}
	})
}

// A barrier sees every write that was acknowledged before it, even with many concurrent barriers
// and writes.
func TestBarrierSeesAcknowledgedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		_, leader := c.leader()
		ctx := within(t, time.Minute)
		done := make(chan error, 16)
		for w := range 16 {
			go func() {
				for i := range 30 {
					k := key(w*100 + i)
					if _, err := put(ctx, leader, k, "v"); err != nil {
						done <- err
						return
					}
					view, err := leader.Barrier(ctx)
					if err != nil || get(view, k) != "v" {
						done <- errors.Join(err, errors.New(k+" is not in the view of a barrier behind its write"))
						return
					}
				}
				done <- nil
			}()
		}
		for range 16 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}

func noDistance() time.Duration { return 0 }

func TestRoundsAreShared(t *testing.T) {
	begun, release := make(chan struct{}), make(chan struct{})
	proofs := 0
	prove := func(*readIndexRound) {
		proofs++
		begun <- struct{}{}
		<-release
	}
	rs := newReadIndexBatcher(prove, noDistance)
	first := rs.joinNextRound()
	<-begun
	second, third := rs.joinNextRound(), rs.joinNextRound()
	if second == first || second != third {
		t.Error("a request that came after the round had begun must wait for the next, with all that do")
	}
	release <- struct{}{}
	<-begun
	release <- struct{}{}
	<-third.done
	rs.wg.Wait()
	if proofs != 2 {
		t.Errorf("%d proofs for three requests, want 2", proofs)
	}
}

// A member that closes waits for the rounds that have begun, even if callers keep asking for more.
func TestRoundsEndWhileCallersCome(t *testing.T) {
	for began := time.Now(); time.Since(began) < time.Second; {
		rs := newReadIndexBatcher(func(*readIndexRound) {}, noDistance)
		var callers sync.WaitGroup
		var ended atomic.Bool
		for range 4 {
			callers.Go(func() {
				for !ended.Load() {
					<-rs.joinNextRound().done
				}
			})
		}
		<-rs.joinNextRound().done
		rs.close()
		ended.Store(true)
		callers.Wait()
	}
}

// Rule 4 across terms of one member: a command that was planned in an earlier term is refused in
// the next one.
func TestPlanOfAnEarlierTermIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		_, n := c.leader()
		l, _ := n.Leadership()
		c.stop(0)
		n = c.start(0)
		c.leader()
		now, _ := n.Leadership()
		if now.Term <= l.Term {
			t.Fatalf("term %d after a restart in term %d", now.Term, l.Term)
		}
		p := putProposal("x", "1")
		for term, want := range map[uint64]error{l.Term: metasrv.ErrStaleTerm, now.Term: nil} {
			p.PlannedTerm = term
			if _, err := n.Propose(t.Context(), p); !errors.Is(err, want) {
				t.Errorf("planned in term %d, proposed in %d: %v, want %v", term, now.Term, err, want)
			}
		}
	})
}

// Rule 5: leader time continues from the last time of the cluster, whatever the wall clock says.
func TestLeaderTimeContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		_, n := c.leader()
		l, _ := n.Leadership()
		eventually(t, "leader time passes", func() bool { return l.Now() > 30 })
		if _, err := put(t.Context(), n, "x", "1"); err != nil {
			t.Fatal(err)
		}
		before := n.fsm.Applied.Load().View.Position().Now
		if before < 30 || before > state.LeaderTime(time.Hour.Milliseconds()) {
			t.Errorf("the state's leader time is %d ms", before)
		}
		c.stop(0)
		n = c.start(0)
		c.leader()
		l, _ = n.Leadership()
		if l.Now() < before {
			t.Errorf("leader time went back from %d to %d", before, l.Now())
		}
	})
}

// A follower's own term may complete the majority for its read, but only if it votes, and only if
// that term is not newer than the leader's.
func TestRequesterCountsForItsOwnRead(t *testing.T) {
	for _, size := range []int{3, 5} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, size, withoutRefresh)
			at, leader := c.leader()
			l, _ := leader.Leadership()
			voter := c.servers[(at+1)%size].ID
			fakeTermResponses(leader, nil)
			for _, test := range []struct {
				request   *peerpb.BarrierRequest
				confirmed bool
			}{
				{&peerpb.BarrierRequest{MemberId: voter, Term: l.Term}, size == 3},
				{&peerpb.BarrierRequest{MemberId: voter, Term: l.Term + 1}, false},
				{&peerpb.BarrierRequest{MemberId: voter}, false},
				{&peerpb.BarrierRequest{MemberId: "nonvoter", Term: l.Term}, false},
				{&peerpb.BarrierRequest{MemberId: c.servers[at].ID, Term: l.Term}, false},
				{&peerpb.BarrierRequest{}, false},
			} {
				if response := leader.readIndex.serveFollower(t.Context(), test.request); (response.GetBarrier() != nil) != test.confirmed {
					t.Errorf("%d members: the response to %v is %v", size, test.request, response)
				}
			}
		})
	}
}

func TestOverlappingRoundsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		release := make(chan struct{})
		rs := newReadIndexBatcher(func(*readIndexRound) {
			begun.Add(1)
			<-release
		}, func() time.Duration { return 30 * time.Millisecond })
		for range 1000 {
			rs.joinNextRound()
			time.Sleep(time.Millisecond)
		}
		if got := begun.Load(); got != maxRounds {
			t.Errorf("%d rounds are in progress, want %d", got, maxRounds)
		}
		close(release)
		rs.close()
	})
}

// Both halves of that majority use raft's current term, which changes before the member has noticed
// the end of a leadership.
func TestRequesterAndLeaderUseTheirCurrentTerms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withoutRefresh)
		at, old := c.leader()
		l, _ := old.Leadership()
		follower := c.nodes[(at+1)%3]
		early := follower.readIndex.barrierRequest(old.cfg.MemberID).GetBarrier()
		if _, err := old.TransferLeadership(within(t, time.Minute), c.servers[(at+2)%3].ID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		late := follower.readIndex.barrierRequest(old.cfg.MemberID).GetBarrier()
		if early.GetTerm() != l.Term || late.GetTerm() <= l.Term {
			t.Errorf("the follower sent the terms %d and %d, before and after the end of term %d", early.GetTerm(), late.GetTerm(), l.Term)
		}
		old.leader.term.Store(&l)
		defer old.leader.term.Store(nil)
		if _, confirmed := old.readIndex.confirmWithRequester(early); confirmed {
			t.Error("a deposed leader has confirmed a read")
		}
	})
}
