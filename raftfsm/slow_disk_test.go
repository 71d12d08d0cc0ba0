package raftfsm

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// slowLog is a log on a disk with a limited write rate in bytes per second.
type slowLog struct {
	logstore.DB
	rate int
}

func (s *slowLog) StoreLogs(logs []*raft.Log) error {
	bytes := 0
	for _, log := range logs {
		bytes += len(log.Data)
	}
	time.Sleep(time.Duration(bytes) * time.Second / time.Duration(s.rate))
	return s.DB.StoreLogs(logs)
}

// A member whose disk writes only disk.SlowestRate bytes per second still catches up with large
// entries. Its disk counts as slow, not as hanging.
func TestSlowDiskCatchesUpWithLargeEntries(t *testing.T) {
	suite.Simulation(t)
	synctest.Test(t, func(t *testing.T) {
		const slow = 2
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				if i == slow {
					cfg.wrapLog = func(db logstore.DB) logstore.DB { return &slowLog{DB: db, rate: disk.SlowestRate} }
				}
			}
		})
		c.leader()
		c.stop(slow)
		_, leader := c.leader()
		value := strings.Repeat("x", 900<<10)
		for i := range 33 {
			large := &storagepb.Txn{}
			for j := range 4 {
				large.Success = append(large.Success, &storagepb.TxnOp{Op: &storagepb.TxnOp_Put{
					Put: &storagepb.Put{Key: []byte(key(4*i + j)), Value: []byte(value)},
				}})
			}
			_, err := leader.Propose(within(t, time.Minute), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_TXN, Payload: large})
			if err != nil {
				t.Fatal(err)
			}
		}
		n := c.start(slow)
		began := time.Now()
		for get(n.View(), key(131)) != value && n.Err() == nil && time.Since(began) < 2*time.Minute {
			time.Sleep(100 * time.Millisecond)
		}
		if err := n.Err(); err != nil {
			t.Errorf("the member has ended: %v", err)
		}
		if get(n.View(), key(131)) != value {
			t.Error("the member has not caught up")
		}
		time.Sleep(time.Minute) // a write may be in progress
	})
}

// All disks are so busy that each write takes several election timeouts. The metasrv leader keeps
// its leadership, because another one would not be faster.
func TestBusyDisksKeepTheirLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks [3]logDisk
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) { cfg.LogDisk = disks[i].call }
		})
		_, leader := c.leader()
		c.awaitQuiet(leader)
		term := leader.group.raft.CurrentTerm()
		for i := range disks {
			disks[i].write.Store(int64(2 * time.Second))
		}
		for i := range 5 {
			if _, err := put(within(t, time.Minute), leader, key(i), "v"); err != nil {
				t.Errorf("put %d: %v", i, err)
			}
		}
		if now := leader.group.raft.CurrentTerm(); now != term || leader.group.raft.State() != raft.Leader {
			t.Errorf("the metasrv leader of term %d is %s in term %d", term, leader.group.raft.State(), now)
		}
		for i := range disks {
			disks[i].write.Store(0)
		}
	})
}

// With a higher DiskTimeout, a write of a follower may take long. The metasrv leader waits for it,
// and does not send the entry again meanwhile.
func TestSlowWriteIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks [3]logDisk
		c := newCluster(t, 3, func(c *cluster) {
			c.timing.DiskTimeout = 30 * time.Second
			c.configure = func(i int, cfg *Config) { cfg.LogDisk = disks[i].call }
		})
		at, leader := c.leader()
		c.awaitQuiet(leader)
		sent := func() (messages uint64) {
			for i, s := range c.servers {
				if i != at {
					messages += leader.group.trans.Progress(raft.ServerID(s.ID)).Sent
				}
			}
			return messages
		}
		before := sent()
		for i := range disks {
			disks[i].write.Store(int64(25 * time.Second))
		}
		if _, err := put(within(t, time.Minute), leader, "k", "v"); err != nil {
			t.Error(err)
		}
		if messages := sent() - before; messages != 2 {
			t.Errorf("the entry was sent to the two followers in %d messages", messages)
		}
		for i := range disks {
			disks[i].write.Store(0)
		}
	})
}

// Clients send more large writes than slow disks can store. The metasrv leader keeps its
// leadership, stores several writes with each sync, and stores no entry twice. Small writes go on
// in between. Excess writes are refused long before their callers give up.
func TestLargeWritesOnSlowDisks(t *testing.T) {
	suite.Simulation(t)
	synctest.Test(t, func(t *testing.T) {
		const (
			writeTime = 2 * time.Second
			callTime  = 30 * time.Second
		)
		var disks [3]logDisk
		var mu sync.Mutex // guards the variables below
		var syncs, stored, refused int
		var longest, longestSmall time.Duration
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				last := uint64(0)
				cfg.LogDisk = func(call logstore.Call, do func() error) error {
					if call.Kind == logstore.WriteCommand && disks[i].write.Load() > 0 {
						mu.Lock()
						if call.Entries[0].Index <= last {
							t.Errorf("member %s writes entry %d again", cfg.MemberID, call.Entries[0].Index)
						}
						last = call.Entries[len(call.Entries)-1].Index
						syncs++
						mu.Unlock()
					}
					return disks[i].call(call, do)
				}
			}
		})
		_, leader := c.leader()
		c.awaitQuiet(leader)
		term := leader.group.raft.CurrentTerm()
		for i := range disks {
			disks[i].write.Store(int64(writeTime))
		}

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		var senders sync.WaitGroup
		send := func(key, value string, longest *time.Duration) {
			for ctx.Err() == nil {
				call, end := context.WithTimeout(t.Context(), callTime)
				began := time.Now()
				_, err := put(call, leader, key, value)
				end()
				mu.Lock()
				*longest = max(*longest, time.Since(began))
				switch {
				case err == nil && len(value) > 1:
					stored++
				case errors.Is(err, metasrv.ErrOverloaded) && len(value) > 1:
					refused++
				case err != nil:
					t.Errorf("put of %d bytes: %v", len(value), err)
				}
				mu.Unlock()
				if err != nil {
					time.Sleep(time.Second / 2)
				}
			}
		}
		large := strings.Repeat("x", 1e6)
		for i := range 100 {
			senders.Go(func() { send(key(i%10), large, &longest) })
		}
		senders.Go(func() { send("small", "v", &longestSmall) })
		senders.Wait()
		for i := range disks {
			disks[i].write.Store(0)
		}

		t.Logf("%d writes were stored with %d syncs of three members, and %d refused; longest call %s, of a small write %s",
			stored, syncs, refused, longest, longestSmall)
		if now := leader.group.raft.CurrentTerm(); now != term || leader.group.raft.State() != raft.Leader {
			t.Errorf("the metasrv leader of term %d is %s in term %d", term, leader.group.raft.State(), now)
		}
		if stored < 2*syncs/3 || refused == 0 {
			t.Errorf("%d writes were stored with %d syncs of three members, and %d refused", stored, syncs, refused)
		}
		if longest > callTime/2 || longestSmall > 4*writeTime {
			t.Errorf("the longest call took %s, and that of a small write %s", longest, longestSmall)
		}
	})
}

// A metasrv leader that steps down sends no more heartbeats, even while its slow disk reads entries
// for a lagging member. Heartbeats would keep that member from voting for another candidate.
func TestDeposedLeaderSendsNoHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks [3]logDisk
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) { cfg.LogDisk = disks[i].call }
		})
		at, leader := c.leader()
		c.awaitQuiet(leader)
		lags := (at + 1) % 3
		c.net.Cut(c.servers[lags].RaftAddr)
		for i := range 60 {
			mustPut(t, leader, key(i))
		}
		leader.group.logCache.Clear()
		disks[at].read.Store(int64(time.Second))
		had := c.nodes[lags].group.raft.LastIndex()
		c.net.Heal(c.servers[lags].RaftAddr)
		eventually(t, "the member is fed", func() bool { return c.nodes[lags].group.raft.LastIndex() > had })
		time.Sleep(time.Second / 2)
		if leader.group.raft.State() != raft.Leader {
			t.Fatal("the leadership was lost too early")
		}
		disks[at].full.Store(true)
		_, _ = put(within(t, time.Minute), leader, "during", "v")
		began := time.Now()
		eventually(t, "another member leads", func() bool {
			now, _ := c.leader()
			return now != at
		})
		if took := time.Since(began); took > 3*time.Second { // simulated
			t.Errorf("it took %s until another member leads", took)
		}
		disks[at].read.Store(0)
		disks[at].full.Store(false)
	})
}
