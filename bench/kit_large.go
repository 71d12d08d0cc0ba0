package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
)

const (
	megabyte        = 1_000_000
	largeValueBytes = 20_000
	largeClients    = 16
	// probeInterval is the pause between the small writes that run during all phases.
	probeInterval = 50 * time.Millisecond
	// idleBytesPerSecond is above the disk writes that these small writes cause on all datanodes.
	idleBytesPerSecond = 10 * megabyte
)

// largeRegion takes one large region through a restart, a rebuild and a split.
type largeRegion struct {
	*timedCluster
	printf func(format string, args ...any)
	// keys and probes count the large values and the small writes.
	keys, probes uint64
	// peakMB has the peak RSS of each datanode so far, over all its processes.
	peakMB [kitcluster.Size]int64
}

// timedCluster records the time of its slowest write.
type timedCluster struct {
	*kitcluster.Cluster
	mu      sync.Mutex
	slowest time.Duration
}

func (c *kitComparison) measureLargeRegion(ctx context.Context) error {
	return c.withKit(ctx, c.program, 1, func(cl *kitcluster.Cluster) error {
		l := &largeRegion{timedCluster: &timedCluster{Cluster: cl}, printf: c.printf, keys: c.largeMB * megabyte / largeValueBytes}
		for _, phase := range []measurement{{"load", l.load}, {"restart", l.restart}, {"rebuild", l.rebuild}, {"split", l.splitOrMerge}} {
			if err := l.runPhase(ctx, phase); err != nil {
				return fmt.Errorf("%s: %w", phase.name, err)
			}
		}
		if err := errors.Join(l.verify(ctx, l.keys, largeEntry), l.verify(ctx, l.probes, probeEntry)); err != nil {
			return err
		}
		c.printf("large mb=%d: all %d keys have their values, %s", c.largeMB, l.keys+l.probes, l.recordPeaks())
		return nil
	})
}

// runPhase runs a phase under small writes, until the work that it has caused is over.
func (l *largeRegion) runPhase(ctx context.Context, phase measurement) error {
	l.slowest = 0
	began := time.Now()
	group, ctx := errgroup.WithContext(ctx)
	probing, stopProbing := context.WithCancel(ctx)
	group.Go(func() error {
		for ; loadgen.Sleep(probing, probeInterval); l.probes++ {
			if err := l.write(ctx, probeEntry(l.probes)); err != nil {
				return err
			}
		}
		return nil
	})
	group.Go(func() error {
		defer stopProbing()
		if err := phase.run(ctx); err != nil {
			return err
		}
		return l.settle(ctx)
	})
	if err := group.Wait(); err != nil {
		return err
	}
	slowest := l.slowest.Seconds()
	l.printf("large %s took_s=%.0f slowest_write_s=%.2f %s %s", phase.name, time.Since(began).Seconds(), slowest, below(slowest, 1), l.recordPeaks())
	return nil
}

// settle waits until all replicas are in sync, and the engines have ended their compactions.
func (l *largeRegion) settle(ctx context.Context) error {
	if err := l.AwaitInSync(ctx); err != nil {
		return err
	}
	pids := datanodePIDs(l.Cluster)
	return l.Await(ctx, func(ctx context.Context) error {
		before := writtenBytes(pids)
		loadgen.Sleep(ctx, time.Second)
		if written := writtenBytes(pids) - before; written > idleBytesPerSecond {
			return fmt.Errorf("the datanodes still write %d MB a second", written/megabyte)
		}
		return nil
	})
}

// recordPeaks updates peakMB, and formats it.
func (l *largeRegion) recordPeaks() string {
	for node, p := range l.Nodes {
		l.peakMB[node] = max(l.peakMB[node], proc.MemoryOf(p.PID()).Peak/megabyte)
	}
	return fmt.Sprintf("peak_rss_mb=%v %s", l.peakMB, below(float64(slices.Max(l.peakMB[:])), 500))
}

func (l *largeRegion) load(ctx context.Context) error {
	return forEachKey(ctx, l.keys, func(ctx context.Context, n uint64) error { return l.write(ctx, largeEntry(n)) })
}

func (l *largeRegion) follower(ctx context.Context) (int, error) {
	leader, err := l.Leader(ctx)
	return (leader + 1) % kitcluster.Size, err
}

func (l *largeRegion) restart(ctx context.Context) error {
	node, err := l.follower(ctx)
	if err != nil {
		return err
	}
	old := l.Nodes[node]
	before := proc.WrittenBytes(old.PID())
	if err := errors.Join(old.Stop(), l.StartNode(node)); err != nil {
		return err
	}
	if err := l.settle(ctx); err != nil {
		return err
	}
	stop := float64(old.WrittenBytesAtExit()-before) / megabyte
	start := float64(proc.WrittenBytes(l.Nodes[node].PID())) / megabyte
	l.printf("large restart written_mb=%.1f (stop %.1f, start %.1f) %s", stop+start, stop, start, below(stop+start, 50))
	return nil
}

func (l *largeRegion) rebuild(ctx context.Context) error {
	node, err := l.follower(ctx)
	if err != nil {
		return err
	}
	return l.Rebuild(ctx, node)
}

type entry struct {
	key   string
	value []byte
}

func largeEntry(n uint64) entry {
	return entry{fmt.Sprintf("%09d", n), incompressible(n, largeValueBytes)}
}

func probeEntry(n uint64) entry { return entry{fmt.Sprint("probe-", n), incompressible(n, 100)} }

// forEachKey calls do concurrently for the numbers below count, until the first error.
func forEachKey(ctx context.Context, count uint64, do func(ctx context.Context, n uint64) error) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(largeClients)
	for n := uint64(0); n < count && running.Err() == nil; n++ {
		group.Go(func() error { return do(running, n) })
	}
	return errors.Join(group.Wait(), ctx.Err())
}

func (c *timedCluster) splitOrMerge(ctx context.Context) error {
	id, err := c.StartSplitOrMerge(ctx)
	if err != nil {
		return err
	}
	return c.AwaitProcedure(ctx, id)
}

func (c *timedCluster) write(ctx context.Context, e entry) error {
	began := time.Now()
	if _, err := c.Client.Write(ctx, kitcluster.Table, e.key, e.value); err != nil {
		return fmt.Errorf("write the key %s: %w", e.key, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slowest = max(c.slowest, time.Since(began))
	return nil
}

func (c *timedCluster) verify(ctx context.Context, count uint64, entryOf func(n uint64) entry) error {
	return forEachKey(ctx, count, func(ctx context.Context, n uint64) error {
		want := entryOf(n)
		got, err := c.Client.Read(ctx, kitcluster.Table, want.key, nil)
		if err == nil && !bytes.Equal(got, want.value) {
			return fmt.Errorf("the key %s has a wrong value of %d bytes", want.key, len(got))
		}
		return err
	})
}
