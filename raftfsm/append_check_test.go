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
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A metasrv leader is cut off with a write that no other member has. When it comes back, it must
// neither execute that write nor return it to readers.
func TestUnfinishedWriteOfADeposedLeaderIsNotExecuted(t *testing.T) {
	for range disktest.RoundCount(8) {
		synctest.Test(t, unfinishedWrite)
		if t.Failed() {
			return
		}
	}
}

func unfinishedWrite(t *testing.T) {
	var firstOfTerm [3]atomic.Int64 // how long the first entry of a new metasrv leader takes
	c := newCluster(t, 3, func(c *cluster) {
		c.configure = func(i int, cfg *Config) {
			cfg.LogDisk = func(call logstore.Call, do func() error) error {
				if takes := firstOfTerm[i].Load(); takes > 0 && call.Kind == logstore.WriteNoop {
					if n := c.running()[i]; n != nil && n.group.raft.State() == raft.Leader {
						time.Sleep(time.Duration(takes))
					}
				}
				return do()
			}
		}
	})
	at, old := c.leader()
	mustPut(t, old, "before")
	c.awaitQuiet(old)
	for i := range firstOfTerm {
		if i != at {
			firstOfTerm[i].Store(int64(80 * time.Millisecond))
		}
	}
	c.net.Cut(c.servers[at].RaftAddr)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	_, err := put(ctx, old, "unfinished", "v")
	cancel()
	if !errors.Is(err, metasrv.ErrOutcomeUnknown) {
		t.Fatalf("a write was acknowledged without a majority (error: %v)", err)
	}
	eventually(t, "the old leader steps down", func() bool { return old.group.raft.State() != raft.Leader })
	next := old
	eventually(t, "another member leads", func() bool {
		_, next = c.leader()
		return next != old
	})
	c.net.Heal(c.servers[at].RaftAddr)
	for range 1000 {
		time.Sleep(time.Millisecond)
		if get(old.View(), "unfinished") != "<absent>" {
			t.Fatal("the old metasrv leader has executed a write that no majority has")
		}
	}
	mustPut(t, next, "after")
	eventually(t, "the old leader follows", func() bool { return get(old.View(), "after") == "v" })
	if err := old.Err(); err != nil || get(old.View(), "unfinished") != "<absent>" {
		t.Errorf("the old leader has unfinished=%s, error %v", get(old.View(), "unfinished"), err)
	}
}

// A deposed metasrv leader reads entries for another member while its own log is replaced. It must
// not send a mixture of both logs. Of five members, a was the leader, and b can reach only a. The
// members c, d and e have elected another leader.
func TestReplacedLogIsNotSentToOthers(t *testing.T) {
	for range disktest.RoundCount(2) {
		synctest.Test(t, replacedLog)
		if t.Failed() {
			return
		}
	}
}

func replacedLog(t *testing.T) {
	var disks [5]logDisk
	c := newCluster(t, 5, func(c *cluster) {
		c.configure = func(i int, cfg *Config) { cfg.LogDisk = disks[i].call }
	})
	a, old := c.leader()
	mustPut(t, old, "before")
	c.awaitQuiet(old)
	b, others := (a+1)%5, []int{(a + 2) % 5, (a + 3) % 5, (a + 4) % 5}
	both := func(change func(from, to string), i, j int) {
		change(c.servers[i].RaftAddr, c.servers[j].RaftAddr)
		change(c.servers[j].RaftAddr, c.servers[i].RaftAddr)
	}
	both(c.net.Hold, a, b)
	for _, i := range others {
		both(c.net.Hold, a, i)
		both(c.net.Hold, b, i)
	}
	from := old.group.raft.LastIndex()
	for i := range 40 {
		entry := &storagepb.Entry{Version: old.fsm.Applied.Position().Version, Term: old.group.raft.CurrentTerm(), Commands: []*storagepb.Command{{
			Kind: storagepb.CommandKind_COMMAND_KIND_PUT, Payload: state.Encode(&storagepb.Put{Key: []byte("old" + key(i)), Value: []byte("v")}),
		}}}
		_ = old.group.raft.Apply(state.Encode(entry), time.Second)
	}
	eventually(t, "the old leader has written the entries", func() bool {
		return old.group.raft.LastIndex() >= from+40 && !old.storage.store.IsWriting()
	})
	old.group.logCache.Clear()
	disks[a].read.Store(int64(40 * time.Millisecond))
	both(c.net.Release, a, b)
	leaderOf := func(members []int) (leader *Node) {
		eventually(t, "a member leads", func() bool {
			for _, i := range members {
				if _, leads := c.nodes[i].Leadership(); leads {
					leader = c.nodes[i]
				}
			}
			return leader != nil
		})
		return leader
	}
	next := leaderOf(others)
	for i := range 60 {
		mustPut(t, next, "new"+key(i))
	}
	for _, i := range others {
		both(c.net.Release, a, i)
	}
	time.Sleep(1500 * time.Millisecond) // a keeps reading while its log is replaced
	disks[a].read.Store(0)
	// The next leader compares the log of b with its own, and trusts the terms in the log of b.
	for _, i := range others {
		if c.nodes[i] != next {
			_, _ = next.TransferLeadership(within(t, time.Minute), c.servers[i].ID)
			break
		}
	}
	for _, i := range others {
		both(c.net.Release, b, i)
	}
	eventually(t, "writes go on", func() bool {
		_, next = c.leader()
		_, err := put(within(t, time.Minute), next, "after", "v")
		return err == nil
	})
	eventually(t, "b follows", func() bool { return get(c.nodes[b].View(), "after") == "v" })
	for i := range 60 {
		if value := get(c.nodes[b].View(), "new"+key(i)); value != "v" {
			t.Fatalf("member %s lacks the acknowledged write %d: %s", c.servers[b].ID, i, value)
		}
	}
}
