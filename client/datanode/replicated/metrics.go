package replicated

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/internal/copyqueue"
)

const metricPrefix = "metasrv_datanode_"

// metrics has no labels for regions. metasrv has their load and size.
type metrics struct {
	registry                            *prometheus.Registry
	writes, reads, followerReads, scans requestMetrics
	syncs                               prometheus.Histogram

	logBytes, appliedEntries, pacedGroups prometheus.Counter
	sentSnapshotBytes, installedSnapshots prometheus.Counter
	sentCatchUpBytes, stagedGroups        prometheus.Counter
	damagedReplicas, damagedFiles         prometheus.Counter
}

type requestMetrics struct{ ok, refused, throttled, failed prometheus.Observer }

func durationBuckets() []float64 { return prometheus.ExponentialBuckets(0.000125, 2, 17) }

func newRequestDurations(prefix, help string) *prometheus.HistogramVec {
	options := prometheus.HistogramOpts{Name: prefix + "request_duration_seconds", Help: help, Buckets: durationBuckets()}
	return prometheus.NewHistogramVec(options, []string{"kind", "result"})
}

func requestMetricsOf(durations *prometheus.HistogramVec, kind string) requestMetrics {
	with := func(result string) prometheus.Observer { return durations.WithLabelValues(kind, result) }
	return requestMetrics{with("ok"), with("refused"), with("throttled"), with("failed")}
}

func newMetrics() *metrics {
	registry := prometheus.NewRegistry()
	factory := promauto.With(registry)
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Name: metricPrefix + name, Help: help})
	}
	durations := newRequestDurations(metricPrefix, "Time for the requests of frontends.")
	registry.MustRegister(durations)
	requests := func(kind string) requestMetrics { return requestMetricsOf(durations, kind) }
	return &metrics{
		registry: registry,
		writes:   requests("write"), reads: requests("read"), followerReads: requests("follower_read"), scans: requests("scan"),
		syncs: factory.NewHistogram(prometheus.HistogramOpts{
			Name: metricPrefix + "log_sync_duration_seconds", Help: "Time to write and sync a batch of the log.", Buckets: durationBuckets(),
		}),
		logBytes:           counter("log_written_bytes_total", "Bytes of the records written to the log."),
		appliedEntries:     counter("applied_entries_total", "Log entries applied to state machines."),
		pacedGroups:        counter("paced_groups_total", "Groups of writes that were delayed to share syncs and messages."),
		stagedGroups:       counter("staged_groups_total", "Groups of writes that followers have written while their leaders were syncing them."),
		sentSnapshotBytes:  counter("snapshot_sent_bytes_total", "Bytes of the snapshots sent to other datanodes."),
		sentCatchUpBytes:   counter("catch_up_sent_bytes_total", "Bytes of the log entries that have reached followers outside the in-sync set."),
		installedSnapshots: counter("snapshots_installed_total", "Snapshots received from other datanodes."),
		damagedReplicas:    counter("damaged_replicas_total", "Replicas that could not be opened, or were stopped because of damage."),
		damagedFiles:       counter("file_damages_total", "Damage found in the log at the start, or in a file that an intact state has replaced."),
	}
}

func (m *requestMetrics) observe(began time.Time, err error) {
	observer := m.ok
	switch {
	case errors.Is(err, ErrRefused):
		observer = m.refused
	case errors.Is(err, client.ErrThrottled):
		observer = m.throttled
	case err != nil:
		observer = m.failed
	}
	observer.Observe(time.Since(began).Seconds())
}

func (m *metrics) observeSync(bytes int, took time.Duration) {
	m.logBytes.Add(float64(bytes))
	m.syncs.Observe(took.Seconds())
}

func (m *metrics) addGauges(s *storage, copies *copyqueue.Queue) {
	gauge := func(name, help string, value func() float64) {
		m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: metricPrefix + name, Help: help}, value))
	}
	gauge("replicas", "Intact replicas.", func() float64 { return float64(len(s.intact())) })
	gauge("blocked_replicas", "Intact replicas whose program can't apply their log.", func() (count float64) {
		for _, r := range s.intact() {
			if r.blocked.Load() != nil {
				count++
			}
		}
		return count
	})
	gauge("log_size_bytes", "Bytes of the records in the log's files.", func() float64 {
		return float64(s.logs.Usage().Total)
	})
	gauge("log_limit_bytes", "Bytes that the log's files may take at the moment.", func() float64 {
		return float64(s.budget.limit.Load() + s.budget.exempt.Load())
	})
	gauge("waiting_copies", "Copies from and to the node that wait for their turn.", func() float64 {
		waiting, _ := copies.Copies()
		return float64(len(waiting))
	})
	gauge("write_ids_bytes", "Bytes of the ids and results that are kept for retries.", func() (sum float64) {
		for _, r := range s.intact() {
			sum += float64(r.current.Load().ids.Bytes())
		}
		return sum
	})
	gauge("unapplied_entries", "Log entries that are stored, but not applied.", func() (sum float64) {
		for _, r := range s.intact() {
			sum += max(0, float64(r.LogEnd().Seq)-float64(r.applied().Seq))
		}
		return sum
	})
}

// publish offers the metrics as cfg asks, until ctx is done.
func (m *metrics) publish(ctx context.Context, cfg Config, work *sync.WaitGroup) error {
	if cfg.Metrics != nil {
		if err := cfg.Metrics.Register(m.registry); err != nil {
			return err
		}
		work.Go(func() {
			<-ctx.Done()
			cfg.Metrics.Unregister(m.registry)
		})
	}
	if cfg.MetricsAddr == "" {
		return nil
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", cfg.MetricsAddr)
	if err != nil {
		return fmt.Errorf("serve metrics: %w", err)
	}
	all, paths := prometheus.NewRegistry(), http.NewServeMux()
	all.MustRegister(m.registry, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	paths.Handle("GET /metrics", promhttp.HandlerFor(all, promhttp.HandlerOpts{}))
	server := &http.Server{Handler: paths, ReadHeaderTimeout: handshakeTimeout}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	work.Go(func() { _ = server.Serve(listener) }) // it ends with Close
	return nil
}
