package raftfsm

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
)

// A member that waits for disk space keeps only a few connections, however long it waits. It still
// responds to requests.
func TestConnectionsWhileAMemberWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks [3]logDisk
		var free [3]atomic.Uint64
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				free[i].Store(1 << 30)
				cfg.MinFreeDisk = 256 << 20
				cfg.freeSpace = func(string) (uint64, error) { return free[i].Load(), nil }
				cfg.LogDisk = disks[i].call
			}
		})
		at, leader := c.leader()
		mustPut(t, leader, "before")
		c.awaitQuiet(leader)
		full, other := (at+1)%3, (at+2)%3
		free[full].Store(0)
		disks[full].full.Store(true)
		c.nodes[full].storage.disk.MarkFull()
		// The member can't write the new term.
		if _, err := leader.TransferLeadership(within(t, time.Minute), c.servers[other].ID); err != nil {
			t.Fatal(err)
		}
		for range disktest.RoundCount(5) {
			time.Sleep(time.Minute)
			if n := c.nodes[full].group.mux.InboundConnCount(); n > 20 {
				t.Fatalf("%d connections", n)
			}
		}
		if c.nodes[other].peers.fetchClusterInfo(within(t, time.Minute), c.servers[full].RaftAddr) == nil {
			t.Error("the member does not answer")
		}
		free[full].Store(1 << 30)
		disks[full].full.Store(false)
		mustPut(t, c.nodes[other], "after")
		eventually(t, "the member follows again", func() bool { return get(c.nodes[full].View(), "after") == "v" })
	})
}
