// Package trail collects the audited calls of a member, and delivers them to the audit log and the
// replicated state. It depends on neither gRPC nor raft.
package trail

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/audit"
	"github.com/metasrv/metasrv/internal/sleep"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Config configures the destinations of a member's audited calls.
type Config struct {
	// Member is the id of the member.
	Member string
	// Log is the audit log, or nil if it is disabled.
	Log Log
	// Store stores calls in the replicated state. It may be called again after an error.
	Store  func(context.Context, *storagepb.RecordCalls) error
	Logger *slog.Logger
}

// Log is a local destination for audited calls, such as a file.
type Log interface {
	// Write writes calls, and returns how many were written.
	Write([]*metasrvpb.AuditedCall) (int, error)
	Close() error
}

// Trail queues audited calls, and delivers them to the replicated state and the audit log.
type Trail struct {
	cfg         Config
	aggregators [audit.Classes]*repeatAggregator
	// outboxes has one queue per destination: the replicated state and, if configured, the audit
	// log.
	outboxes []*outbox
	metrics  metrics
	running  sync.WaitGroup
	stop     context.CancelFunc
}

// Start returns a Trail that delivers calls in the background. The caller must close it.
func Start(cfg Config) *Trail {
	ctx, stop := context.WithCancel(context.Background())
	t := &Trail{cfg: cfg, metrics: newMetrics(), stop: stop}
	for i := range t.aggregators {
		t.aggregators[i] = newRepeatAggregator()
	}
	run := rand.Uint64()
	t.startOutbox(ctx, "state", func(ctx context.Context, first uint64, calls []*metasrvpb.AuditedCall) (int, error) {
		err := cfg.Store(ctx, &storagepb.RecordCalls{Member: cfg.Member, Run: run, First: first, Calls: calls})
		if errors.Is(err, metasrv.ErrInvalidArgument) { // drop the batch, because a retry would fail too
			cfg.Logger.Error("audited calls can't be stored", "calls", len(calls), "error", err)
			t.metrics.lost.WithLabelValues("state").Add(float64(len(calls)))
			return len(calls), nil
		}
		if err != nil {
			return 0, err
		}
		return len(calls), nil
	})
	if cfg.Log != nil {
		t.startOutbox(ctx, "log", func(_ context.Context, _ uint64, calls []*metasrvpb.AuditedCall) (int, error) {
			return cfg.Log.Write(calls)
		})
	}
	t.running.Go(func() { t.runFlushLoop(ctx) })
	return t
}

func (t *Trail) startOutbox(ctx context.Context, to string, deliver deliverFunc) {
	box := newOutbox(deliver, t.cfg.Logger.With("to", to), t.metrics.failures.WithLabelValues(to), t.metrics.lost.WithLabelValues(to))
	t.outboxes = append(t.outboxes, box)
	t.running.Go(func() { box.run(ctx) })
}

// runFlushLoop periodically flushes the aggregates of repeated calls, until ctx is done.
func (t *Trail) runFlushLoop(ctx context.Context) {
	for range sleep.Every(ctx, aggregationWindow) {
		t.flushRepeats()
	}
}

// Add records c, which must not be modified afterwards. If aggregate is set, c may be merged with
// similar calls.
func (t *Trail) Add(c *metasrvpb.AuditedCall, aggregate bool) *Receipt {
	c.Member, c.Count, c.FirstMs = t.cfg.Member, 1, c.TimeMs
	Shorten(c)
	if aggregate && !t.aggregators[audit.ClassOf(c)].isFirstInWindow(c) {
		return &Receipt{}
	}
	return t.enqueue(c)
}

func (t *Trail) flushRepeats() {
	for _, r := range t.aggregators {
		t.enqueue(r.flush()...)
	}
}

func (t *Trail) enqueue(calls ...*metasrvpb.AuditedCall) *Receipt {
	r := &Receipt{}
	for _, c := range calls {
		r.outboxes, r.sequences = r.outboxes[:0], r.sequences[:0]
		for _, box := range t.outboxes {
			r.outboxes, r.sequences = append(r.outboxes, box), append(r.sequences, box.add(c))
		}
	}
	return r
}

// Receipt lets the caller of Trail.Add wait until the audited call is delivered.
type Receipt struct {
	outboxes  []*outbox
	sequences []uint64
}

// Wait blocks until the call has reached all destinations, or ctx is done. It skips a destination
// that is currently failing.
func (r *Receipt) Wait(ctx context.Context) {
	for i, box := range r.outboxes {
		box.wait(ctx, r.sequences[i])
	}
}

// Close delivers the queued calls until ctx is done, and closes the log. Add must not be called
// afterwards.
func (t *Trail) Close(ctx context.Context) error {
	t.flushRepeats()
	for _, box := range t.outboxes {
		if left := box.drain(ctx); left > 0 {
			box.log.Warn("audited calls were lost at the end", "calls", left)
		}
	}
	t.stop()
	ended := make(chan error, 1)
	go func() { // close in the background, because the log's disk may hang
		t.running.Wait()
		if t.cfg.Log == nil {
			ended <- nil
			return
		}
		ended <- t.cfg.Log.Close()
	}()
	select {
	case err := <-ended:
		return err
	case <-time.After(closeTimeout):
		return errors.New("the audit log can't be closed, because a call to its disk has not returned")
	}
}

// closeTimeout is how long Close waits for a delivery that hangs.
const closeTimeout = time.Second

// Register registers the metrics of a trail.
func (t *Trail) Register(r prometheus.Registerer) { r.MustRegister(t.metrics.failures, t.metrics.lost) }

type metrics struct{ failures, lost *prometheus.CounterVec }

func newMetrics() metrics {
	counter := func(name, help string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{"to"})
	}
	return metrics{
		failures: counter("metasrv_audit_failures_total", "Attempts to write audited calls that have failed, by where they go: log or state."),
		lost:     counter("metasrv_audit_lost_total", "Audited calls that were lost, by where they should have gone: log or state."),
	}
}
