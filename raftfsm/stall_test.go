package raftfsm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// If the sender of a snapshot falls silent, the receiver drops the received part and takes part in
// the cluster again. It gets a snapshot later.
func TestMemberDropsASnapshotThatStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, behind := clusterWithLaggingMember(t)
		for i := range 100 {
			if _, err := put(within(t, time.Minute), leader, key(i), strings.Repeat("x", 64<<10)); err != nil {
				t.Fatal(err)
			}
		}
		from, to := leader.cfg.RaftAddr, c.servers[behind].RaftAddr
		c.net.Delay(from, to, 200*time.Millisecond)
		n := c.start(behind)
		received := filepath.Join(c.folder(behind), "install.db")
		there := func() bool { _, err := os.Stat(received); return err == nil }
		eventually(t, "a part of the snapshot is received", there)
		c.net.Hold(from, to)
		held := time.Now()
		eventually(t, "what was received is dropped", func() bool { return !there() })
		if took := time.Since(held); took > peernet.ReceiveStallTimeout+time.Second {
			t.Errorf("it took %s", took)
		}
		c.net.Release(from, to)
		c.net.Delay(from, to, 0)
		eventually(t, "the member catches up", func() bool { return len(get(n.View(), key(99))) == 64<<10 })
		if err := n.Err(); err != nil {
			t.Error(err)
		}
	})
}
