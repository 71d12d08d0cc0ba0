package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const (
	noisyTable, noisyKeys = "noisy", 64
	// A value of noisyBytes costs noisyWCUs to write, and noisyRCUs to read.
	noisyBytes, noisyWCUs, noisyRCUs = 4000, 4, 1
	// These rates are requests per second. The limits allow allowedRate.
	allowedRate, noisyRate, neighbourRate = 100, 1000, 200
	// The targets: the error of the served rate, and the growth of the neighbour's p99.
	maxRateError, maxSlowdown = 0.1, 2.0
	// limitWarmup lets the shares follow the demand.
	limitWarmup = 4 * time.Second
)

// noisyLoad is a load on the table with limits.
type noisyLoad struct {
	name string
	op   loadgen.Op
}

// measureLimits overloads a table with limits beside another table. It fails if a target is missed.
func (c *kitComparison) measureLimits(ctx context.Context) error {
	return c.withKit(ctx, c.program, kitRegions, func(cl *kitcluster.Cluster) error {
		tenant, err := cl.NewClient()
		if err != nil {
			return err
		}
		defer func() { _ = tenant.Close() }()
		loads, err := prepareNoisyTable(ctx, tenant)
		if err != nil {
			return err
		}
		var missed []error
		for _, load := range loads {
			missed = append(missed, c.measureNoisyLoad(ctx, cl.Client, load))
		}
		return errors.Join(append(missed, cl.CheckRunning())...)
	})
}

// prepareNoisyTable creates and fills the table, sets its limits, and returns its loads.
func prepareNoisyTable(ctx context.Context, db *replicated.Client) ([]noisyLoad, error) {
	value := incompressible(1, noisyBytes)
	write := func(ctx context.Context, i uint64) error {
		_, err := db.Write(ctx, noisyTable, fmt.Sprint(i%noisyKeys), value)
		return err
	}
	read := func(ctx context.Context, i uint64) error {
		_, err := db.Read(ctx, noisyTable, fmt.Sprint(i%noisyKeys), nil)
		return err
	}
	err := db.CreateTable(ctx, frontend.KeyValueTable(noisyTable, kitRegions, kitcluster.Size))
	for i := uint64(0); i < noisyKeys && err == nil; i++ {
		err = write(ctx, i)
	}
	if err != nil {
		return nil, err
	}
	loads := []noisyLoad{
		{"writes to all regions", write},
		{"writes to one region", func(ctx context.Context, _ uint64) error { return write(ctx, 0) }},
		{"reads of all regions", read},
		{"reads of one region", func(ctx context.Context, _ uint64) error { return read(ctx, 0) }},
	}
	return loads, db.ChangeTable(ctx, noisyTable,
		schema.SetOption(schema.OptionMaxWCUs, fmt.Sprint(allowedRate*noisyWCUs)), schema.SetOption(schema.OptionMaxRCUs, fmt.Sprint(allowedRate*noisyRCUs)))
}

// measureNoisyLoad measures the neighbour alone and beside load, in turn.
func (c *kitComparison) measureNoisyLoad(ctx context.Context, db *replicated.Client, load noisyLoad) error {
	put := func(ctx context.Context, i uint64) error {
		_, err := db.Write(ctx, kitcluster.Table, fmt.Sprint(i), incompressible(i, c.valueSize))
		return err
	}
	var asked, served, p99Alone, p99Beside samples
	for range c.rounds {
		alone, err := c.runAtRate(ctx, neighbourRate, put)
		if err != nil {
			return err
		}
		var noisy outcomes
		var background errgroup.Group
		background.Go(func() error {
			report, err := c.runAtRate(ctx, noisyRate, noisy.count(load.op, c.duration))
			if err == nil && len(report.Errors) > 0 {
				return fmt.Errorf("%s: requests have failed for other reasons than the limit: %v", load.name, report.Errors)
			}
			return err
		})
		beside, err := c.runAtRate(ctx, neighbourRate, put)
		if err := errors.Join(err, background.Wait()); err != nil {
			return err
		}
		if err := errors.Join(checkNeighbour(alone, c.duration), checkNeighbour(beside, c.duration)); err != nil {
			return fmt.Errorf("%s: %w", load.name, err)
		}
		asked = append(asked, float64(noisy.asked.Load())/c.duration.Seconds())
		served = append(served, float64(noisy.served.Load())/c.duration.Seconds())
		p99Alone, p99Beside = append(p99Alone, alone.LatencyMS.P99), append(p99Beside, beside.LatencyMS.P99)
	}
	share, slowdown := served.median()/allowedRate, p99Beside.median()/p99Alone.median()
	c.printf("limits, %s: asked for %.1f times the limit, got %.2f; neighbour's p99 %.1f ms alone, %.1f ms beside it (%.2f times)",
		load.name, asked.median()/allowedRate, share, p99Alone.median(), p99Beside.median(), slowdown)
	if asked.median() < (1-maxRateError)*noisyRate {
		return fmt.Errorf("%s: the machine is too busy to send %d requests a second", load.name, noisyRate)
	}
	if math.Abs(share-1) > maxRateError || slowdown > maxSlowdown {
		return fmt.Errorf("%s: want the limit within %.0f %%, and at most %.0f times the p99", load.name, 100*maxRateError, maxSlowdown)
	}
	return nil
}

// checkNeighbour returns an error if the latencies of a run leave out failed or unsent writes.
func checkNeighbour(r *loadgen.Report, d time.Duration) error {
	if want := neighbourRate * d.Seconds(); len(r.Errors) > 0 || float64(r.Operations) < (1-maxRateError)*want {
		return fmt.Errorf("the neighbour has made %d of %.0f writes, with the errors %v", r.Operations, want, r.Errors)
	}
	return nil
}

// outcomes counts requests by the time of their response. A loadgen.Report goes by their scheduled
// start, so it would miss served requests while the generator lags.
type outcomes struct{ asked, served atomic.Uint64 }

// count wraps op, and counts its calls for d after the warm-up. A refusal is no error.
func (o *outcomes) count(op loadgen.Op, d time.Duration) loadgen.Op {
	from := time.Now().Add(limitWarmup)
	return func(ctx context.Context, i uint64) error {
		err := op(ctx, i)
		if since := time.Since(from); since >= 0 && since < d {
			o.asked.Add(1)
			if err == nil {
				o.served.Add(1)
			}
		}
		if errors.Is(err, client.ErrThrottled) {
			return nil
		}
		return err
	}
}

func (c *kitComparison) runAtRate(ctx context.Context, perSecond float64, op loadgen.Op) (*loadgen.Report, error) {
	cfg := loadgen.Config{Clients: kitClients, Rate: perSecond, Warmup: limitWarmup, Duration: c.duration, ErrorLabel: client.Reason}
	result, err := loadgen.Run(ctx, cfg, func(int) loadgen.Op { return op })
	if err != nil {
		return nil, err
	}
	return result.Report("limits", nil, "", 1), ctx.Err()
}
