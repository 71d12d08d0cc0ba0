package raftfsm

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// countLines is a log handler that counts the lines with a message.
type countLines struct {
	slog.Handler
	message string
	count   *atomic.Int32
}

func (h countLines) Enabled(context.Context, slog.Level) bool { return true }

func (h countLines) WithAttrs(attrs []slog.Attr) slog.Handler {
	return countLines{h.Handler.WithAttrs(attrs), h.message, h.count}
}

func (h countLines) Handle(_ context.Context, r slog.Record) error {
	if r.Message == h.message {
		h.count.Add(1)
	}
	return nil
}

// hashicorp/consul#9609: a member receives a snapshot under load. That takes longer than the log
// would normally be kept. The member then continues from the log, and needs no second snapshot.
// After that, the log is shortened again.
func TestLogOutlastsTheTransferOfASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var installs atomic.Int32
		c := newCluster(t, 1, func(c *cluster) {
			c.log = logstore.Retention{Trailing: 10, Threshold: 20, Interval: 20 * time.Millisecond}
			c.timing.Flush = 20 * time.Millisecond
			c.configure = func(_ int, cfg *Config) {
				cfg.Logger = slog.New(countLines{slog.DiscardHandler, "installed snapshot", &installs})
			}
		})
		_, leader := c.leader()
		for i := range 100 {
			if _, err := put(within(t, time.Minute), leader, key(i), strings.Repeat("x", 64<<10)); err != nil {
				t.Fatal(err)
			}
		}
		first := func() uint64 {
			index, err := leader.storage.store.FirstIndex()
			if err != nil {
				t.Fatal(err)
			}
			return index
		}
		written := 0
		write := func() bool {
			mustPut(t, leader, "more"+key(written))
			written++
			return first() > 50
		}
		eventually(t, "the log is shortened", write)
		c.net.Delay("a", "b", 150*time.Millisecond)
		b := c.join("b")
		if _, err := leader.AddMember(within(t, time.Minute), c.servers[b], MemberChangeOptions{}); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the member is fed and catches up under load", func() bool {
			write()
			return get(c.nodes[b].View(), "more"+key(written-40)) == "v"
		})
		if n := installs.Load(); n != 1 {
			t.Errorf("%d snapshots were installed, want 1", n)
		}
		c.net.Delay("a", "b", 0)
		eventually(t, "the log is shortened again", func() bool {
			write()
			return leader.Status().AppliedIndex-first() < 100
		})
	})
}
