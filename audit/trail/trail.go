// Package trail collects the audited calls of a member. It writes them to the audit log, and has
// them stored in the replicated state. It knows neither gRPC nor raft.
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
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Config says where the calls of a member go.
type Config struct {
	// Member is the id of the member.
	Member string
	// Log writes the audit log. It is nil if there is none.
	Log Log
	// Store stores calls in the replicated state. It may be called again after an error.
	Store  func(context.Context, *storagepb.RecordCalls) error
	Logger *slog.Logger
}

// Log is an audit log.
type Log interface {
	// Write writes calls, and returns how many were written.
	Write([]*metasrvpb.AuditedCall) (int, error)
	Close() error
}

// Trail queues audited calls, and delivers them to the replicated state and the audit log.
type Trail struct {
	cfg     Config
	repeats [audit.Classes]*repeats
	// outboxes has an outbox for the state, and one for the log if there is a log.
	outboxes []*outbox
	metrics  metrics
	running  sync.WaitGroup
	stop     context.CancelFunc
}

// Start starts to deliver calls. The caller must close the trail.
func Start(cfg Config) *Trail {
	ctx, stop := context.WithCancel(context.Background())
	t := &Trail{cfg: cfg, metrics: newMetrics(), stop: stop}
	for i := range t.repeats {
		t.repeats[i] = newRepeats()
	}
	run := rand.Uint64()
	t.open(ctx, "state", func(ctx context.Context, first uint64, calls []*metasrvpb.AuditedCall) (int, error) {
		err := cfg.Store(ctx, &storagepb.RecordCalls{Member: cfg.Member, Run: run, First: first, Calls: calls})
		if errors.Is(err, metasrv.ErrInvalidArgument) { // it would fail again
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
		t.open(ctx, "log", func(_ context.Context, _ uint64, calls []*metasrvpb.AuditedCall) (int, error) {
			return cfg.Log.Write(calls)
		})
	}
	t.running.Go(func() { t.countRepeats(ctx) })
	return t
}

func (t *Trail) open(ctx context.Context, to string, deliver deliverer) {
	box := newOutbox(deliver, t.cfg.Logger.With("to", to), t.metrics.failures.WithLabelValues(to), t.metrics.lost.WithLabelValues(to))
	t.outboxes = append(t.outboxes, box)
	t.running.Go(func() { box.run(ctx) })
}

// countRepeats records repeated calls once in each window.
func (t *Trail) countRepeats(ctx context.Context) {
	ticker := time.NewTicker(window)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			t.flushRepeats()
		case <-ctx.Done():
			return
		}
	}
}

// Add records a call, which must not be changed afterwards. A bulk call may be aggregated with
// similar calls.
func (t *Trail) Add(c *metasrvpb.AuditedCall, many bool) *Receipt {
	c.Member, c.Count, c.FirstMs = t.cfg.Member, 1, c.TimeMs
	Shorten(c)
	if many && !t.repeats[audit.ClassOf(c)].isFirst(c) {
		return &Receipt{}
	}
	return t.enqueue(c)
}

func (t *Trail) flushRepeats() {
	for _, r := range t.repeats {
		t.enqueue(r.flush()...)
	}
}

func (t *Trail) enqueue(calls ...*metasrvpb.AuditedCall) *Receipt {
	r := &Receipt{}
	for _, c := range calls {
		r.outboxes, r.numbers = r.outboxes[:0], r.numbers[:0]
		for _, box := range t.outboxes {
			r.outboxes, r.numbers = append(r.outboxes, box), append(r.numbers, box.add(c))
		}
	}
	return r
}

// Receipt waits for the delivery of a call.
type Receipt struct {
	outboxes []*outbox
	numbers  []uint64
}

// Wait waits until the call is stored and written, or ctx ends. It skips a destination that is
// currently failing.
func (r *Receipt) Wait(ctx context.Context) {
	for i, box := range r.outboxes {
		box.wait(ctx, r.numbers[i])
	}
}

// Close delivers the remaining calls until ctx ends, and closes the log. No call may be added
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
	go func() { // the disk of the log may hang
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
