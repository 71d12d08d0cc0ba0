package replicated

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/dirsize"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestLogsOfManyRegionsShareOneLimit(t *testing.T) {
	simulateDisks(t, 16, func(t *testing.T, c *diskCluster) {
		c.wantLogsWithinLimit(func() { c.writeBytes("t", 3*testLogLimit) })
		c.awaitInSync()
		if snapshots := c.sum("snapshots_installed_total"); snapshots > 0 {
			t.Errorf("without a fault, %d snapshots were sent", snapshots)
		}
	})
}

// Another node leads when the follower returns, and has restarted meanwhile.
func TestAbsentFollowerGetsWhatItHasMissed(t *testing.T) {
	suite.Simulation(t)
	const missed = testLogLimit * 3 / 4
	for name, stop := range map[string]func(*cluster, *node){"stop": func(_ *cluster, n *node) { n.stop() }, "crash": (*cluster).kill} {
		t.Run(name, func(t *testing.T) {
			simulateDisks(t, 4, func(t *testing.T, c *diskCluster) {
				c.writeBytes("t", testLogLimit/2)
				time.Sleep(3 * time.Second)
				stop(c.cluster, c.nodes[2])
				c.writeBytes("t", missed)
				for _, n := range c.nodes[:2] {
					n.stop()
					c.start(n)
					time.Sleep(20 * time.Second)
				}
				c.start(c.nodes[2])
				c.awaitInSync()
				if sent := c.sum("catch_up_sent_bytes_total"); sent < missed || sent > missed*12/10 || c.sum("snapshot_sent_bytes_total") > 0 {
					t.Errorf("for %d missed bytes, it got %d of the log, and %d of snapshots", missed, sent, c.sum("snapshot_sent_bytes_total"))
				}
			})
		})
	}
}

func TestBusyRegionIsGivenUpBeforeQuietOnes(t *testing.T) {
	simulateDisks(t, 4, func(t *testing.T, c *diskCluster) {
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("busy", 1, 3)))
		c.nodes[2].stop()
		c.wantLogsWithinLimit(func() {
			c.writeBytes("t", testLogLimit/4)
			c.writeBytes("busy", 3*testLogLimit)
		})
		c.start(c.nodes[2])
		c.awaitInSync()
		if snapshots := c.sum("snapshots_installed_total"); snapshots != 1 {
			t.Errorf("the node got %d snapshots", snapshots)
		}
	})
}

func TestSlowFollowerKeepsNoLogBeyondTheLimit(t *testing.T) {
	simulateDisks(t, 2, func(_ *testing.T, c *diskCluster) {
		slow := c.nodes[2]
		slow.stop()
		c.writeBytes("t", testLogLimit/2)
		for _, n := range c.nodes[:2] {
			c.net.Delay(n.ip, slow.ip, 2*time.Second)
		}
		c.start(slow)
		c.wantLogsWithinLimit(func() {
			for range 12 {
				c.writeBytes("t", testLogLimit/4)
				time.Sleep(time.Second)
			}
		})
		c.awaitInSync()
	})
}

func TestLogIsReleasedOnceTheFollowerIsBack(t *testing.T) {
	t.Parallel()
	const missed = 1 << 20
	test := func(t *testing.T, c *cluster) {
		c.nodes[2].stop()
		c.count(missed>>14, bytes.Repeat([]byte{1}, 1<<14))
		kept := c.metric(c.nodes[0], "log_size_bytes") + c.metric(c.nodes[1], "log_size_bytes")
		c.start(c.nodes[2])
		c.awaitInSync()
		time.Sleep(5 * time.Second)
		c.count(1, bytes.Repeat([]byte{1}, 1<<14))
		time.Sleep(5 * time.Second)
		if left := c.sum("log_size_bytes"); kept < 2*missed || left > missed/4 {
			t.Errorf("the logs had %d bytes for the follower, and have %d after its return", kept, left)
		}
	}
	t.Run("memory", func(t *testing.T) { simulateWith(t, withLargeLog(inMemory), 1, test) })
	t.Run("disk", func(t *testing.T) { simulateWith(t, withLargeLog(onDisk), 1, test) })
}

func TestLogLeavesRoomOnAFillingDisk(t *testing.T) {
	simulateDisks(t, 4, func(t *testing.T, c *diskCluster) {
		const room = testLogLimit * 3 / 4
		n := c.nodes[0]
		c.nodes[2].stop()
		c.writeBytes("t", room)
		c.leaveRoom(n, room)
		time.Sleep(5 * time.Second)
		if size := logSize(n); size > room/2 {
			t.Errorf("the log keeps %d of the last %d bytes", size, room)
		}
	})
}

func TestStateThatIsNotSavedLeavesTheLogToOthers(t *testing.T) {
	const limit, valueBytes = 1 << 20, 10 << 10
	var broken faults
	n := newLocalNode(t, memoryProgram(1, func(datanode.ReplicaInfo) faultyCounters { return faultyCounters{counters{}, &broken} }))
	r := n.replica(1)
	n.storage.budget.maxBytes = limit
	n.storage.budget.limit.Store(limit)
	broken.set("Snapshot", func() error { return errors.New("no snapshot today") })
	for seq := 1; r.checkLogMayGrow() == nil && seq <= limit/valueBytes; seq++ {
		entry := &datanodepb.Entry{Epoch: 1, Key: []byte("k"), WriteId: fmt.Append(nil, seq), Value: make([]byte, valueBytes)}
		n.follow(r, uint64(seq-1), 1, uint64(seq), entry)
	}
	err := r.checkLogMayGrow()
	if !errors.Is(err, datanode.ErrStorageFailed) || !strings.Contains(err.Error(), "no snapshot today") || r.log.Bytes() > limit*5/8+2*valueBytes {
		t.Fatalf("with a log of %d bytes: %v", r.log.Bytes(), err)
	}
	broken.set("Snapshot", nil)
	r.saves.failed.Store(&failedSave{err: err}) // its pause is over
	n.must(n.storage.shortenLog())
	n.storage.budget.saves.Wait()
	n.must(r.checkLogMayGrow())
}

// erasable is counters in which the value "erase" deletes all keys.
type erasable struct{ counters }

func (e erasable) Apply(key string, value []byte) ([]byte, error) {
	if string(value) == "erase" {
		clear(e.counters)
		return nil, nil
	}
	return e.counters.Apply(key, value)
}

func TestDeletedKeysGiveTheirSpaceBack(t *testing.T) {
	const stored = 2 * minShrinkBytes
	k := func(*cluster) func(context.Context, Config) error {
		return runnerOf(func(datanode.ReplicaInfo) erasable { return erasable{counters{}} })
	}
	simulateWith(t, withLargeLog(k), 1, func(t *testing.T, c *cluster) {
		for i := range 8 {
			_, err := c.Write(t.Context(), "t", fmt.Sprint(i, strings.Repeat("k", stored/8)), nil)
			c.must(err)
		}
		time.Sleep(time.Minute)
		full := c.regionSize()
		c.count(1, []byte("erase"))
		time.Sleep(time.Minute)
		n := c.nodes[0]
		snapshots, _ := filepath.Glob(filepath.Join(n.dir, "region-*"))
		onDisk := logSize(n) + int(dirsize.Of(snapshots[0]))
		if size := c.regionSize(); full < stored || size > stored/100 || onDisk > stored/16 {
			t.Errorf("the size has gone from %d to %d bytes, and %d are on the disk", full, size, onDisk)
		}
	})
}

func TestQuietEngineKeepsNoLog(t *testing.T) {
	k := func(c *cluster) func(context.Context, Config) error {
		return func(ctx context.Context, cfg Config) error {
			cfg.LogBytes = 4 * minShrinkBytes
			cfg.MaxLogBytes = 0
			return onDisk(c)(ctx, cfg)
		}
	}
	simulateWith(t, k, 1, func(t *testing.T, c *cluster) {
		c.count(6, make([]byte, minShrinkBytes/4))
		full := logSize(c.nodes[0])
		time.Sleep(3 * quietInterval)
		if size := logSize(c.nodes[0]); full < minShrinkBytes || size > full/4 {
			t.Errorf("the log has gone from %d to %d bytes", full, size)
		}
	})
}

func (c *cluster) regionSize() (largest uint64) {
	resp, err := c.Metasrv().Cluster().ListRegions(c.t.Context(), &metasrvpb.ListRegionsRequest{})
	c.must(err)
	for _, r := range resp.GetRegions()[0].GetReplicas() {
		largest = max(largest, r.GetStat().GetApproximateSize())
	}
	return largest
}

func TestLogLimitInOtherUnitsIsRefused(t *testing.T) {
	cfg := Config{MaxLogBytes: 512}
	cfg.ID = 1
	cfg.Dir = t.TempDir()
	cfg.Addr = "127.0.0.1:1"
	err := Run(t.Context(), cfg, func(datanode.ReplicaInfo) counters { return counters{} })
	if !errors.Is(err, metasrv.ErrInvalidArgument) || !strings.Contains(err.Error(), "512 bytes") {
		t.Error(err)
	}
}

func TestLogFlag(t *testing.T) {
	for text, want := range map[string]int64{"1GB": 1e9, "64 MiB": 64 << 20, "8000000": 8e6, "0": 0, "512": -1, "-1": -1, "1e9": -1} {
		var cfg Config
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		cfg.RegisterLogFlags(flags)
		if err := flags.Set("max-log-bytes", text); (err != nil) != (want < 0) || cfg.MaxLogBytes != max(want, 0) {
			t.Errorf("%q sets %d, with the error %v", text, cfg.MaxLogBytes, err)
		}
	}
}
