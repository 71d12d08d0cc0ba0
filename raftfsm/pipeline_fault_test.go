package raftfsm

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// Several entries are in flight when the disks slow down, and a follower reads them at once.
func TestDisksThatPauseUnderAPipelineFailNoWrite(t *testing.T) {
	for name, test := range map[string]struct{ leader, followers time.Duration }{
		"followers": {followers: 4 * time.Second},
		"leader":    {leader: 7 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var disks [3]logDisk
				c := newCluster(t, 3, apart(30*time.Millisecond), func(c *cluster) {
					c.configure = func(i int, cfg *Config) { cfg.LogDisk = disks[i].call }
				})
				at, leader := c.settledLeader()
				term := c.term()
				var clients sync.WaitGroup
				clients.Go(func() { load{4, 30 * time.Millisecond}.latencies(t, putAt(leader)) })
				time.Sleep(300 * time.Millisecond)
				for i := range disks {
					disks[i].write.Store(int64(test.followers))
				}
				disks[at].write.Store(int64(test.leader))
				time.Sleep(20 * time.Second)
				for i := range disks {
					disks[i].write.Store(0)
				}
				clients.Wait()
				if c.term() != term {
					t.Errorf("the term went from %d to %d", term, c.term())
				}
			})
		})
	}
}

func TestBacklogPassesAVerySlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.settledLeader()
		slow := (at + 1) % 3
		c.stop(slow)
		for i := range 1200 {
			if _, err := put(within(t, time.Second), leader, key(i%10), strings.Repeat("x", 1000)); err != nil {
				t.Fatal(err)
			}
		}
		goal := leader.fsm.Applied.Index()
		c.net.Limit(32<<10, []string{c.servers[at].ID}, []string{c.servers[slow].ID})
		c.start(slow)
		time.Sleep(time.Minute)
		if got := c.nodes[slow].fsm.Applied.Index(); got < goal {
			t.Errorf("the follower has applied entry %d of %d", got, goal)
		}
	})
}

// The pipeline to the slow follower is blocked in a send while commits are announced.
func TestFollowerOnASaturatedLinkDelaysNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.settledLeader()
		slow := c.servers[(at+1)%3].ID
		c.net.Limit(200<<10, []string{c.servers[at].ID}, []string{slow})
		all := load{4, 100 * time.Millisecond}.latencies(t, func(ctx context.Context) error {
			_, err := put(ctx, leader, "k", strings.Repeat("x", 100<<10))
			return err
		})
		if longest := all[len(all)-1]; longest > 10*time.Millisecond || leader.group.trans.Progress(raft.ServerID(slow)).PendingFor() == 0 {
			t.Errorf("a put took %s, or the link was not saturated", longest)
		}
	})
}
