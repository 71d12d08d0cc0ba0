package raftfsm

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

func TestEmptyMemberGetsALargeStateAsASnapshot(t *testing.T) {
	const valueBytes = 512 << 10
	for keys, want := range map[int]int32{1: 0, snapshotFirstBytes / valueBytes: 1} {
		synctest.Test(t, func(t *testing.T) {
			var installs atomic.Int32
			c := newCluster(t, 1, func(c *cluster) {
				c.log = logstore.DefaultRetention()
				c.configure = func(_ int, cfg *Config) {
					cfg.Logger = slog.New(countLines{slog.DiscardHandler, "installed snapshot", &installs})
				}
			})
			_, leader := c.leader()
			for i := range keys {
				if _, err := put(within(t, time.Minute), leader, key(i), strings.Repeat("x", valueBytes)); err != nil {
					t.Fatal(err)
				}
			}
			if err := leader.fsm.Checkpoints.Flush(); err != nil {
				t.Fatal(err)
			}
			b := c.join("b")
			if _, err := leader.AddMember(within(t, time.Minute), c.servers[b], MemberChangeOptions{}); err != nil {
				t.Fatal(err)
			}
			mustPut(t, leader, "last")
			eventually(t, "the member catches up", func() bool { return get(c.nodes[b].View(), "last") == "v" })
			if n := installs.Load(); n != want {
				t.Errorf("%d keys: %d snapshots were installed, want %d", keys, n, want)
			}
		})
	}
}
