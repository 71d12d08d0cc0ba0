package raftfsm

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

func withWAL(c *cluster) {
	c.configure = func(_ int, cfg *Config) { cfg.LogStore = logstore.WAL }
}

// A data folder keeps its log format. With the other format, a member would find no log.
func TestLogStoreIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for have, asked := range map[logstore.Kind]logstore.Kind{logstore.Bolt: logstore.WAL, logstore.WAL: logstore.Bolt} {
			c := newCluster(t, 1, func(c *cluster) { c.configure = func(_ int, cfg *Config) { cfg.LogStore = have } })
			c.leader()
			c.stop(0)
			cfg := c.config(0)
			cfg.LogStore = asked
			_, err := Open(cfg)
			if wrong, ok := errors.AsType[*logstore.KindError](err); !ok || wrong.Have != have || wrong.Asked != asked {
				t.Errorf("a folder with %s opened with %s: %v", have, asked, err)
			}
			c.start(0)
			c.leader()
			c.stop(0)
		}
	})
}

// Members with segment files take over, catch up and restart like other members.
func TestClusterOnWAL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withWAL)
		i, leader := c.leader()
		for k := range 50 {
			if _, err := put(within(t, 10*time.Second), leader, key(k), "1"); err != nil {
				t.Fatal(err)
			}
		}
		c.stop(i)
		_, next := c.leader()
		for k := range 50 {
			if _, err := put(within(t, 10*time.Second), next, key(k), "2"); err != nil {
				t.Fatal(err)
			}
		}
		again := c.start(i)
		eventually(t, "the member has caught up", func() bool { return get(again.View(), key(49)) == "2" })
	})
}

// Each flush of the checkpoint records how far the log reaches. A log that ends before is refused.
func TestFlushRecordsTheEndOfWAL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, withWAL)
		_, n := c.leader()
		mustPut(t, n, "a")
		last, err := n.storage.store.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		if err := n.fsm.Checkpoints.Flush(); err != nil {
			t.Fatal(err)
		}
		killed := disktest.CopyFolder(t, c.folder(0))
		segments, err := filepath.Glob(filepath.Join(killed, "wal", "*.wal"))
		if err != nil || len(segments) != 1 {
			t.Fatal(segments, err)
		}
		size := disktest.ReadFile(t, segments[0]).Size
		disktest.File{Size: size}.Write(t, segments[0]) // only zeros
		_, err = logstore.Open(killed, logstore.Config{Kind: logstore.WAL, Fail: func(error) {}, Logger: hclog.NewNullLogger()})
		if err == nil {
			t.Fatal("a log without its entries was opened")
		}
		_, recorded, _ := strings.Cut(err.Error(), "had entries up to ")
		var end uint64
		if _, scanned := fmt.Sscanf(recorded, "%d", &end); scanned != nil || end < last {
			t.Errorf("the log ended at %d: %v", last, err)
		}
	})
}
