package raftfsm

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// delays has the time that each write of entries takes on each member.
type delays [3]atomic.Int64

func (d *delays) set(member int, write time.Duration) { d[member].Store(int64(write)) }

func (d *delays) option(c *cluster) {
	c.configure = func(i int, cfg *Config) {
		cfg.LogDisk = func(call logstore.Call, do func() error) error {
			if len(call.Entries) > 0 {
				time.Sleep(time.Duration(d[i].Load()))
			}
			return do()
		}
	}
}

// writeFor writes once a second for some time. It returns how long the last write took.
func (c *cluster) writeFor(d time.Duration) (took time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		_, leader := c.leader()
		began := time.Now()
		_, err := put(within(c.t, time.Minute), leader, "k", "v")
		if took = time.Since(began); err != nil {
			took = time.Minute
		}
	}
	return took
}

func (c *cluster) term() uint64 {
	_, leader := c.leader()
	return leader.Status().Term
}

func TestLeaderWithASlowDiskHandsOver(t *testing.T) {
	for _, write := range []time.Duration{200 * time.Millisecond, 2 * time.Second} {
		t.Run(write.String(), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { slowLeader(t, write) }) })
	}
}

func slowLeader(t *testing.T, write time.Duration) {
	var disks delays
	c := newCluster(t, 3, disks.option)
	c.writeFor(3 * time.Second)
	slow, n := c.leader()
	n.SetLeaderPriority(2) // a priority must not bring the leadership back to a slow disk
	disks.set(slow, write)
	if took := c.writeFor(30 * time.Second); took >= minSlowWriteLatency {
		t.Fatalf("after 30 s, a write still takes %s", took)
	}
	term := c.term()
	c.writeFor(15 * time.Second)
	at, leader := c.leader()
	if got := leader.Members()[slow].SlowWrites; at == slow || c.term() != term || got != write {
		t.Fatalf("member %d leads in term %d, after term %d. It says that a write of member %d takes %s", at, c.term(), term, slow, got)
	}
	disks.set(slow, 0)
	eventually(t, "the disk counts as fast again, although nobody writes", func() bool { return leader.Members()[slow].SlowWrites == 0 })
}

func TestLeadershipStaysWithoutAClearlyFasterMajority(t *testing.T) {
	const slow = 300 * time.Millisecond
	for name, writes := range map[string][3]time.Duration{ // the first is the leader's
		"all are slow": {slow, slow, slow}, "all are slow, the leader most": {2 * slow, slow, slow}, "one follower is fast": {slow, slow, 0},
		"only a follower is slow": {0, slow, 0}, "the leader is a little slow": {minSlowWriteLatency / 2, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var disks delays
				c := newCluster(t, 3, disks.option)
				at, _ := c.leader()
				for i, write := range writes {
					disks.set((at+i)%3, write)
				}
				term := c.term()
				if c.writeFor(30 * time.Second); c.term() != term {
					t.Errorf("the term rose from %d to %d", term, c.term())
				}
			})
		})
	}
}

// A backup on the same disk makes each leader slow. Each member tries it once.
func TestLeadershipStaysIfLeadingMakesADiskSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks delays
		c := newCluster(t, 3, disks.option)
		term := c.term()
		for range 45 {
			at, _ := c.leader()
			for i := range disks {
				disks.set(i, 0)
			}
			disks.set(at, 2*minSlowWriteLatency)
			c.writeFor(time.Second)
		}
		if c.term() != term+2 {
			t.Errorf("the term rose from %d to %d", term, c.term())
		}
	})
}

func withPriorities(priorities ...uint32) func(*cluster) {
	return func(c *cluster) { c.configure = func(i int, cfg *Config) { cfg.LeaderPriority = &priorities[i] } }
}

func (c *cluster) awaitLeader(want int) {
	c.t.Helper()
	eventually(c.t, "member "+c.servers[want].ID+" leads", func() bool { at, _ := c.leader(); return at == want })
}

func TestLeaderPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withPriorities(0, 1, 5))
		c.awaitLeader(2)
		c.writeFor(time.Second)
		c.stop(2)
		if at, _ := c.leader(); at != 1 {
			t.Errorf("member %d was elected, want member 1", at)
		}
		c.start(2)
		c.awaitLeader(2)
		c.nodes[1].SetLeaderPriority(6)
		c.awaitLeader(1)
		if id, err := c.nodes[1].TransferLeadership(within(t, time.Minute), ""); id != "c" {
			t.Errorf("the successor is %q, want c: %v", id, err)
		}
	})
}

// Only the member with priority 0 has the latest entry, so no other can be elected. It hands over
// when the other has caught up.
func TestPriorityZeroLeadsIfNoOtherCan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withPriorities(0, 1, 5))
		c.awaitLeader(2)
		c.stop(1)
		mustPut(t, c.nodes[2], "latest")
		c.stop(2)
		c.start(1)
		c.awaitLeader(0)
		c.awaitLeader(1)
		if got := get(c.nodes[1].View(), "latest"); got == "<absent>" {
			t.Error("the latest entry is lost")
		}
	})
}

func TestLeadershipStaysIfAllPrioritiesAreZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withPriorities(0, 0, 0))
		term := c.term()
		if c.writeFor(15 * time.Second); c.term() != term {
			t.Errorf("the term rose from %d to %d", term, c.term())
		}
	})
}

func TestTransferThroughAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.writeFor(time.Second)
		at, _ := c.leader()
		asked, next := c.nodes[(at+1)%3], (at+2)%3
		if _, err := asked.RequestTransfer(within(t, time.Minute), "nobody"); !errors.Is(err, metasrv.ErrMemberNotFound) {
			t.Errorf("transfer to an unknown member: %v", err)
		}
		id, err := asked.RequestTransfer(within(t, time.Minute), c.servers[next].ID)
		if now, _ := c.leader(); err != nil || id != c.servers[next].ID || now != next {
			t.Errorf("member %d leads, want %d. The answer was %q, %v", now, next, id, err)
		}
	})
}
