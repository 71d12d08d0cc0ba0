package main

import (
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const (
	// wideClients write to all regions of a wide table, each with a pause of wideInterval.
	wideClients, wideInterval = 8, 10 * time.Millisecond
	// wideAftermath is how long they go on after a procedure, while the old regions are dropped.
	wideAftermath = 5 * time.Second
)

// measureWideTable doubles and halves a narrow and a wide table under writes.
func (c *kitComparison) measureWideTable(ctx context.Context) error {
	for _, regions := range []uint32{kitRegions, uint32(c.wideRegions)} {
		err := c.withKit(ctx, c.program, regions, func(cl *kitcluster.Cluster) error {
			table := &wideTable{timedCluster: &timedCluster{Cluster: cl}}
			var splits, merges samples
			for range c.rounds {
				for _, slowest := range []*samples{&splits, &merges} {
					if err := table.changeUnderWrites(ctx, c.warmup); err != nil {
						return err
					}
					*slowest = append(*slowest, table.slowest.Seconds())
				}
			}
			c.printf("wide %s-%d writes=%d slowest_write_s: split=%v merge=%v", filepath.Base(c.program), regions, table.keys.Load(), splits, merges)
			return table.verify(ctx, table.keys.Load(), probeEntry)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// wideTable is a table that gets a new key with each write.
type wideTable struct {
	*timedCluster
	keys atomic.Uint64
}

func (w *wideTable) changeUnderWrites(ctx context.Context, warmup time.Duration) error {
	w.slowest = 0
	writers, ctx := errgroup.WithContext(ctx)
	writing, stop := context.WithCancel(ctx)
	for range wideClients {
		writers.Go(func() (err error) {
			for err == nil && loadgen.Sleep(writing, wideInterval) {
				err = w.write(ctx, probeEntry(w.keys.Add(1)-1))
			}
			return err
		})
	}
	loadgen.Sleep(ctx, warmup)
	err := w.splitOrMerge(ctx)
	loadgen.Sleep(ctx, wideAftermath)
	stop()
	return errors.Join(err, writers.Wait())
}
