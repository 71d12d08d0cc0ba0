package raftfsm

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
)

// slowDisks makes each write to the disk of a member take the given number of nanoseconds longer.
func slowDisks(delays []atomic.Int64) func(*cluster) {
	return func(c *cluster) {
		c.configure = func(i int, cfg *Config) {
			cfg.Disk = func(write func() error) error {
				time.Sleep(time.Duration(delays[i].Load()))
				return write()
			}
		}
	}
}

// longestRefusal writes for a while, and returns the longest time without a successful write.
func longestRefusal(t *testing.T, c *cluster, during time.Duration) time.Duration {
	began, last, longest := time.Now(), time.Now(), time.Duration(0)
	for time.Since(began) < during {
		for _, n := range c.running() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := put(ctx, n, "k", "v"); err == nil {
				longest, last = max(longest, time.Since(last)), time.Now()
			}
			cancel()
		}
		time.Sleep(20 * time.Millisecond)
	}
	return max(longest, time.Since(last))
}

func TestTransfersToASlowMemberStopNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delays := make([]atomic.Int64, 3)
		c := newCluster(t, 3, slowDisks(delays))
		at, leader := c.leader()
		mustPut(t, leader, "before")
		slow := (at + 1) % 3
		delays[slow].Store(int64(6 * time.Second)) // less than the time after which a disk counts as hanging
		refused := make(chan time.Duration)
		go func() { refused <- longestRefusal(t, c, 15*time.Second) }()
		for range 3 {
			if _, err := leader.TransferLeadership(within(t, time.Minute), c.servers[slow].ID); !errors.Is(err, metasrv.ErrNotTransferred) {
				t.Errorf("transferred to a slow member: %v", err)
			}
		}
		if longest := <-refused; longest > c.timing.Election/2 {
			t.Errorf("no write was taken for %s", longest)
		}
		if _, leads := leader.Leadership(); !leads {
			t.Error("the leadership is lost")
		}
		delays[slow].Store(0)
	})
}

// If the target falls silent in the last step of a transfer, writes stop for about one election
// timeout.
func TestTransferToAMemberThatFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		mustPut(t, leader, "before")
		to := c.servers[(at+1)%3]
		leader.group.trans.BeforeTimeoutNow = func() { c.net.Hold(leader.cfg.RaftAddr, to.RaftAddr) }
		refused := make(chan time.Duration)
		go func() { refused <- longestRefusal(t, c, 5*time.Second) }()
		if _, err := leader.TransferLeadership(within(t, time.Minute), to.ID); !errors.Is(err, metasrv.ErrNotTransferred) {
			t.Errorf("transferred to a silent member: %v", err)
		}
		if longest := <-refused; longest > 3*c.timing.Election/2 {
			t.Errorf("no write was taken for %s", longest)
		}
		c.net.Release(leader.cfg.RaftAddr, to.RaftAddr)
	})
}

// If no target is named, the metasrv leader skips members that are slow or down. Raft itself would
// choose the first one in the configuration.
func TestLeadershipGoesToAMemberThatCanLead(t *testing.T) {
	for name, handOver := range map[string]func(t *testing.T, leader *Node) error{
		"transfer": func(t *testing.T, leader *Node) error {
			_, err := leader.TransferLeadership(within(t, time.Minute), "")
			return err
		},
		"removal of itself": func(t *testing.T, leader *Node) error {
			_, err := leader.RemoveMember(within(t, time.Minute), leader.cfg.MemberID, RemoveMemberOptions{}, MemberChangeOptions{})
			if errors.Is(err, metasrv.ErrNotLeader) {
				return nil
			}
			return err
		},
		"close": func(t *testing.T, leader *Node) error {
			leader.transfer.resign(within(t, time.Minute))
			if leader.group.raft.State() == raft.Leader {
				return errors.New("the member has kept the leadership")
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				delays := make([]atomic.Int64, 5)
				c := newCluster(t, 5, slowDisks(delays))
				if _, leader := c.leader(); leader != c.nodes[4] {
					if _, err := leader.TransferLeadership(within(t, time.Minute), "e"); err != nil {
						t.Fatal(err)
					}
				}
				_, leader := c.leader()
				mustPut(t, leader, "before")
				c.stop(0)
				delays[1].Store(int64(6 * time.Second))
				time.Sleep(time.Second) // simulated
				if err := handOver(t, leader); err != nil {
					t.Error(err)
				}
				eventually(t, "member c or d leads", func() bool {
					return c.nodes[2].group.raft.State() == raft.Leader || c.nodes[3].group.raft.State() == raft.Leader
				})
				delays[1].Store(0)
			})
		})
	}
}

// hashicorp/raft#696: a transfer that never ends also ends a member whose clients write rarely. A
// transfer that ends must not stop the member, however many writes it refuses.
func TestTransferThatDoesNotEnd(t *testing.T) {
	for name, test := range map[string]struct {
		transfer time.Duration // how long each transfer takes
		ends     bool
	}{
		"transfers that end":          {transfer: 500 * time.Millisecond},
		"a transfer that doesn't end": {transfer: 24 * time.Hour, ends: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var failure atomic.Pointer[error]
				var end atomic.Int64 // the end of the transfer
				g := newTransferWatchdog(300*time.Millisecond, func() <-chan error {
					resp := make(chan error, 1)
					if time.Now().UnixNano() < end.Load() {
						resp <- raft.ErrLeadershipTransferInProgress
					} else {
						resp <- nil
					}
					return resp
				}, func(err error) { failure.Store(&err) })
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go g.run(ctx)
				for range 3 {
					end.Store(time.Now().Add(test.transfer).UnixNano())
					g.recordProposalResult(raft.ErrLeadershipTransferInProgress, time.Now())
					time.Sleep(time.Minute)
					if ended := failure.Load() != nil; ended != test.ends {
						t.Fatalf("the member ends: %v, want %v", ended, test.ends)
					}
					time.Sleep(time.Hour)
				}
			})
		})
	}
}

// The DNS caches of clients may still have the old address of a member that has just restarted.
func TestLeadershipAvoidsAMemberThatHasJustReturned(t *testing.T) {
	for follower := 1; follower <= 2; follower++ {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			at, leader := c.leader()
			restarted := (at + follower) % 3
			time.Sleep(time.Second)
			c.stop(restarted)
			time.Sleep(time.Second)
			c.start(restarted)
			time.Sleep(10 * time.Second)
			if next, err := leader.TransferLeadership(t.Context(), ""); err != nil || next == c.servers[restarted].ID {
				t.Errorf("member %q took over after the restart of %s: %v", next, c.servers[restarted].ID, err)
			}
		})
	}
}
