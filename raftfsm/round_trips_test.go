package raftfsm

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// load describes independent clients. Each pauses for a random time of up to pause before a
// request.
type load struct {
	clients int
	pause   time.Duration
}

// latencies runs request 20 times for each client, and returns the sorted latencies.
func (l load) latencies(t *testing.T, request func(ctx context.Context) error) (all []time.Duration) {
	t.Helper()
	ctx := within(t, 10*time.Minute)
	var mu sync.Mutex
	var clients sync.WaitGroup
	for i := range l.clients {
		random := rand.New(rand.NewPCG(1, uint64(i)))
		clients.Go(func() {
			for range 20 {
				time.Sleep(time.Duration(random.Int64N(int64(l.pause))))
				began := time.Now()
				if err := request(ctx); err != nil {
					t.Error(err)
				}
				mu.Lock()
				all = append(all, time.Since(began))
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	slices.Sort(all)
	return all
}

func (l load) median(t *testing.T, request func(ctx context.Context) error) time.Duration {
	t.Helper()
	all := l.latencies(t, request)
	return all[len(all)/2]
}

func putAt(n *Node) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := put(ctx, n, "k", "v")
		return err
	}
}

func readAt(n *Node) func(context.Context) error { return n.readIndex.barrier }

func TestRoundTripsOfRequests(t *testing.T) {
	for _, test := range []struct {
		members   int
		roundTrip time.Duration
		// followerRead is the number of round trips of a read at a follower.
		followerRead float64
	}{
		{3, 2 * time.Millisecond, 1},
		{3, 30 * time.Millisecond, 1},
		{3, 80 * time.Millisecond, 1},
		{5, 30 * time.Millisecond, 2.1},
	} {
		t.Run(fmt.Sprintf("%d members %s apart", test.members, test.roundTrip), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, test.members, apart(test.roundTrip))
				_, leader := c.settledLeader()
				for _, l := range []load{{1, test.roundTrip}, {8, 4 * test.roundTrip}, {64, test.roundTrip / 4}} {
					check := func(name string, request func(context.Context) error, least float64) {
						if got := float64(l.median(t, request)) / float64(test.roundTrip); got > least+0.1 {
							t.Errorf("%s of %d clients takes %.2f round trips, want %.1f", name, l.clients, got, least+0.1)
						}
					}
					check("a put", putAt(leader), 1)
					check("a read at the leader", readAt(leader), 1)
					check("a read at a follower", readAt(c.followers()[0]), test.followerRead)
				}
			})
		})
	}
}

func TestFollowersLearnOfACommitAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 2 * time.Millisecond
		c := newCluster(t, 3, apart(roundTrip))
		_, leader := c.settledLeader()
		for i := range 20 {
			if _, err := put(within(t, time.Second), leader, "k", key(i)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * roundTrip)
			for _, n := range c.followers() {
				if got := get(n.View(), "k"); got != key(i) {
					t.Fatalf("a follower has %q two round trips after the put of %q", got, key(i))
				}
			}
			time.Sleep(30 * time.Millisecond)
		}
	})
}

func TestReadsUseTheNearestVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nearby, distant = 2 * time.Millisecond, 18 * time.Millisecond
		c := newCluster(t, 3, apart(distant))
		at, leader := c.leader()
		near := (at + 1) % 3
		c.setRoundTrip(at, near, nearby)
		check := func(when string, want time.Duration) {
			time.Sleep(10 * time.Second)
			all := load{1, nearby}.latencies(t, readAt(leader))
			// The first read may have to connect.
			if got := all[len(all)-2]; got > want*12/10 {
				t.Errorf("%s, a read takes %s, want %s", when, got, want)
			}
		}
		check("at first", nearby)
		c.stop(near)
		check("while the near member is stopped", distant)
		c.start(near)
		check("after its restart", nearby)
		c.sever(at, near)
		c.sever((at+2)%3, near)
		if all := (load{1, nearby}).latencies(t, readAt(leader)); all[len(all)-2] > 2*distant {
			t.Errorf("more than one read waits for a silent member: %v", all)
		}
	})
}

// Entries that follow each other faster than a disk syncs would queue up at the followers.
func TestSlowDisksGetOneEntryAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip, syncTime = 30 * time.Millisecond, 100 * time.Millisecond
		c, logs := faultyCluster(t, 3)
		apart(roundTrip)(c)
		time.Sleep(10 * time.Second)
		at, leader := c.settledLeader()
		slow := func() error {
			time.Sleep(syncTime)
			return nil
		}
		logs[(at+1)%3].before.Store(&slow)
		check := func(when string) {
			if got, want := (load{64, roundTrip}).median(t, putAt(leader)), 5*(roundTrip+syncTime)/2; got > want {
				t.Errorf("%s, a put takes %s, want at most %s", when, got, want)
			}
		}
		check("with one slow follower")
		c.sever(at, (at+2)%3)
		began := time.Now()
		if err := putAt(leader)(within(t, time.Minute)); err != nil || time.Since(began) > 5*syncTime {
			t.Errorf("the first put that needs the slow follower took %s: %v", time.Since(began), err)
		}
		c.mend(at, (at+2)%3)
		logs[(at+2)%3].before.Store(&slow)
		check("with two slow followers")
	})
}

// Raft sends one request for each new entry, which is not enough for a follower with a backlog.
func TestFarFollowerKeepsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const distant = 200 * time.Millisecond
		c := newCluster(t, 3)
		at, _ := c.leader()
		far := (at + 1) % 3
		c.setRoundTrip(at, far, distant)
		c.setRoundTrip((at+2)%3, far, distant)
		time.Sleep(10 * time.Second)
		_, leader := c.leader()
		for i := range 2000 {
			if _, err := put(within(t, time.Second), leader, key(i), "v"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(500 * time.Microsecond)
		}
		time.Sleep(3 * distant)
		if got, want := c.nodes[far].fsm.Applied.Index(), leader.fsm.Applied.Index(); got < want {
			t.Errorf("the far follower has applied entry %d of %d", got, want)
		}
	})
}
