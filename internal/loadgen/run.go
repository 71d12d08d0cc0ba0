package loadgen

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
)

// Op performs one operation. n is its sequence number across all clients, starting at 0 in the
// warm-up. Errors are counted, and don't stop the client.
type Op func(ctx context.Context, n uint64) error

// Config sets the load and its duration. Duration or Count is required. The run ends when the first
// of them is reached.
type Config struct {
	// Clients is the number of operations that run at the same time, at least 1.
	Clients int
	// Duration is the length of the measurement, excluding the warm-up.
	Duration time.Duration
	// Count is the number of operations to start, including the warm-up.
	Count uint64
	// Warmup is how long operations run before the measurement starts.
	Warmup time.Duration
	// Rate is the total number of operations started per second, or 0 for no limit. With a rate,
	// latency is measured from each operation's scheduled start, to avoid coordinated omission.
	Rate float64
	// ErrorLabel maps an error to the label under which the report counts it.
	ErrorLabel func(error) string
	// Progress is called about once a second. It may be nil.
	Progress func(Progress)
}

// Progress describes a run so far. RecentPerSecond is the rate since the previous call.
type Progress struct {
	Elapsed          time.Duration
	WarmingUp        bool
	Operations       uint64
	Errors           uint64
	RecentPerSecond  float64
	SinceLastSuccess time.Duration // how long ago an operation succeeded
}

// gcPercent is the GOGC value during a run. It lets the load generator's heap grow to a few hundred
// MB.
const gcPercent = 1000

// progressPeriod is the time between two calls of Progress.
const progressPeriod = time.Second

// Run generates load, and returns the measurements. It calls operation once per client, and uses
// each returned Op from a single goroutine. If ctx is cancelled, Run returns the partial result and
// no error.
func Run(ctx context.Context, cfg Config, operation func(client int) Op) (*Result, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	// Raise GOGC, because the load generator's small heap would otherwise be collected very often.
	defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	r := &runState{Config: cfg, began: time.Now()}
	r.measureFrom = r.began.Add(cfg.Warmup)
	if cfg.Duration > 0 {
		r.end = r.measureFrom.Add(cfg.Duration)
	}
	r.lastSuccess.Store(int64(cfg.Warmup))
	r.clients = make([]clientStats, cfg.Clients)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var watch sync.WaitGroup
	watch.Go(func() { r.reportProgress(ctx) })
	var work sync.WaitGroup
	for i := range r.clients {
		work.Go(func() { r.clients[i].loop(ctx, r, operation(i)) })
	}
	work.Wait()
	cancel()
	watch.Wait()
	return r.result(), nil
}

func (c *Config) validate() error {
	switch {
	case c.Clients < 1:
		return fmt.Errorf("%d clients do nothing", c.Clients)
	case c.Duration <= 0 && c.Count == 0:
		return errors.New("neither a duration nor a count ends the run")
	case c.Rate < 0:
		return fmt.Errorf("a rate of %v is negative", c.Rate)
	}
	return nil
}

// runState holds the state shared by the clients of one Run call.
type runState struct {
	Config
	began, measureFrom, end time.Time
	clients                 []clientStats
	// next is the number of the next operation.
	next atomic.Uint64
	// lastSuccess is the time of the last successful operation, in nanoseconds since began.
	lastSuccess atomic.Int64
}

// clientStats holds the measurements of one client goroutine, kept separate to avoid contention.
type clientStats struct {
	latency Histogram
	errors  map[string]uint64
	// longestPause is the longest gap between a success of this client and the preceding success of
	// any client.
	longestPause time.Duration
	lastEnd      time.Time

	done, failed atomic.Uint64 // for Progress, including the warm-up
	_            [64]byte      // keeps the next client's counters out of this cache line
}

func (c *clientStats) loop(ctx context.Context, r *runState, op Op) {
	for ctx.Err() == nil {
		n := r.next.Add(1) - 1
		if r.Count > 0 && n >= r.Count {
			return
		}
		start := time.Now()
		if r.Rate > 0 {
			due := r.began.Add(time.Duration(float64(n) / r.Rate * float64(time.Second)))
			if !Sleep(ctx, time.Until(due)) {
				return
			}
			start = due
		}
		if !r.end.IsZero() && !start.Before(r.end) {
			return
		}
		err := op(ctx, n)
		if err != nil && ctx.Err() != nil {
			return // don't count errors caused by cancellation
		}
		c.record(r, start, time.Now(), err)
	}
}

// record adds an operation's outcome to c. The results exclude warm-up operations, and successes
// that finish after the run's end.
func (c *clientStats) record(r *runState, start, end time.Time, err error) {
	c.done.Add(1)
	if err != nil {
		c.failed.Add(1)
	} else {
		now := int64(end.Sub(r.began))
		before := r.lastSuccess.Swap(now)
		if !start.Before(r.measureFrom) {
			c.longestPause = max(c.longestPause, time.Duration(now-before))
		}
	}
	if start.Before(r.measureFrom) || !r.end.IsZero() && end.After(r.end) && err == nil {
		return
	}
	c.lastEnd = end
	if err == nil {
		c.latency.Add(end.Sub(start))
		return
	}
	if c.errors == nil {
		c.errors = map[string]uint64{}
	}
	c.errors[r.errorLabel(err)]++
}

func (c *Config) errorLabel(err error) string {
	if c.ErrorLabel == nil {
		return err.Error()
	}
	return c.ErrorLabel(err)
}

// reportProgress calls Progress periodically until ctx is done.
func (r *runState) reportProgress(ctx context.Context) {
	if r.Progress == nil {
		return
	}
	last, at := uint64(0), r.began
	for now := range sleep.Every(ctx, progressPeriod) {
		p := Progress{Elapsed: now.Sub(r.began), WarmingUp: now.Before(r.measureFrom)}
		for i := range r.clients {
			p.Operations += r.clients[i].done.Load()
			p.Errors += r.clients[i].failed.Load()
		}
		p.RecentPerSecond = float64(p.Operations-last) / now.Sub(at).Seconds()
		p.SinceLastSuccess = now.Sub(r.began) - time.Duration(r.lastSuccess.Load())
		last, at = p.Operations, now
		r.Progress(p)
	}
}

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool { return sleep.For(ctx, d) }
