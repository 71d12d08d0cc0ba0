package replicated

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/dirsize"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// testLogLimit is the MaxLogBytes of a diskCluster.
const testLogLimit = 2 << 20

// withLargeLog gives the datanodes of k the default limit of the log.
func withLargeLog(k kind) kind {
	return func(c *cluster) func(context.Context, Config) error {
		run := k(c)
		return func(ctx context.Context, cfg Config) error {
			cfg.MaxLogBytes = 0
			return run(ctx, cfg)
		}
	}
}

// diskCluster is a cluster whose logs have a limit, and whose disks can be made small.
type diskCluster struct {
	*cluster
	// disks has the usage that replaces the real one of a node.
	disks sync.Map
	// services has the last process of each node that has opened a replica.
	services sync.Map
	// logLimit replaces testLogLimit from the next start of a node on.
	logLimit atomic.Int64
}

// simulateDisks is simulateDisksOn for a StateMachine and for an Engine.
func simulateDisks(t *testing.T, regions uint32, test func(t *testing.T, c *diskCluster)) {
	t.Parallel()
	t.Run("memory", func(t *testing.T) { simulateDisksOn(t, false, regions, test) })
	t.Run("disk", func(t *testing.T) { simulateDisksOn(t, true, regions, test) })
}

func simulateDisksOn(t *testing.T, onEngine bool, regions uint32, test func(t *testing.T, c *diskCluster)) {
	d := &diskCluster{}
	k := func(c *cluster) func(context.Context, Config) error {
		d.cluster = c
		return func(ctx context.Context, cfg Config) error {
			cfg.LogBytes = 0
			cfg.MaxLogBytes = cmp.Or(d.logLimit.Load(), testLogLimit)
			return runDatanode(ctx, cfg, d.program(c.node(cfg.ID), onEngine))
		}
	}
	simulateWith(t, k, regions, func(t *testing.T, _ *cluster) { test(t, d) })
}

func (c *diskCluster) program(n *node, onEngine bool) program {
	p := memoryProgram(4<<20, func(datanode.ReplicaInfo) faultyCounters { return faultyCounters{counters{}, &n.faults} })
	if onEngine {
		p = engineProgram(func(dir string) (*fileEngine, error) { return openFileEngine(dir, n) })
	}
	newBackend := p.newBackend
	p.newBackend = func(r *replica) backend {
		c.services.Store(n, r.s)
		return newBackend(r)
	}
	p.diskUsage = func(f *datanode.Folder) datanode.DiskUsage {
		if usage, ok := c.disks.Load(n); ok {
			return usage.(func() datanode.DiskUsage)()
		}
		return f.DiskUsage()
	}
	return p
}

// writeBytes logs about that many bytes for 64 keys, which leaves the states small.
func (c *diskCluster) writeBytes(table string, total int) {
	const valueBytes = 32 << 10
	for i := range total / valueBytes {
		_, err := c.Write(c.t.Context(), table, fmt.Sprint(i%64), bytes.Repeat([]byte{1}, valueBytes))
		c.must(err)
		time.Sleep(20 * time.Millisecond)
	}
}

// growStates adds about that many bytes to the states of a table.
func (c *diskCluster) growStates(table string, total int) {
	const keyBytes = 16 << 10
	for i := range total / keyBytes {
		_, err := c.Write(c.t.Context(), table, fmt.Sprint(i, strings.Repeat("k", keyBytes)), nil)
		c.must(err)
	}
}

// giveUpLog releases the saved entries whoever needs them.
func (r *replica) giveUpLog() {
	for r.keptLogBytes() > 0 {
		r.giveUpOldestNeed(1)
	}
	r.releaseSaved()
}

func logSize(n *node) int { return int(dirsize.Of(filepath.Join(n.dir, logDir))) }

// sample calls look ten times a second while do runs.
func sample(look func(), do func()) {
	var done atomic.Bool
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer done.Store(true)
	sampler.Go(func() {
		for !done.Load() {
			look()
			time.Sleep(100 * time.Millisecond)
		}
	})
	do()
}

// wantLogsWithinLimit fails if a log is larger than its limit while do runs.
func (c *diskCluster) wantLogsWithinLimit(do func()) {
	c.t.Helper()
	largest := 0
	sample(func() {
		for _, n := range c.nodes {
			largest = max(largest, logSize(n))
		}
	}, do)
	if largest > testLogLimit || largest < testLogLimit/2 {
		c.t.Errorf("the largest log had %d bytes, with a limit of %d", largest, testLogLimit)
	}
}

// sum adds a metric of all nodes.
func (c *cluster) sum(name string) (sum int) {
	for _, n := range c.nodes {
		sum += c.metric(n, name)
	}
	return sum
}

// awaitNotice waits until the notices of the status contain all parts.
func (c *cluster) awaitNotice(parts ...string) {
	c.t.Helper()
	testwait.Poller{Timeout: 10 * time.Minute, Interval: time.Second}.Until(c.t, fmt.Sprintf("the notices have %q", parts), func() bool {
		text := c.notices()
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
	})
}

func (c *cluster) notices() string {
	status, err := c.Metasrv().Cluster().Status(c.t.Context(), &metasrvpb.StatusRequest{})
	c.must(err)
	return strings.Join(status.GetNotices(), "\n")
}
