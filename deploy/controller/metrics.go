package main

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/metasrv/metasrv/internal/release"
)

// metrics are served at /metrics. DESIGN.md lists them.
type metrics struct {
	registry      *prometheus.Registry
	lastRound     prometheus.Gauge
	failedRounds  prometheus.Counter
	steps         *prometheus.CounterVec
	pods, waiting *prometheus.GaugeVec
}

func newMetrics() *metrics {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	with := promauto.With(prometheus.WrapRegistererWithPrefix("metasrv_controller_", registry))
	build := prometheus.Labels{"version": release.Version(), "release": release.Number}
	with.NewGauge(prometheus.GaugeOpts{Name: "build_info", Help: "Always 1. The labels name the build.", ConstLabels: build}).Set(1)
	return &metrics{
		registry:     registry,
		lastRound:    with.NewGauge(prometheus.GaugeOpts{Name: "last_round_timestamp_seconds", Help: "When the last round succeeded."}),
		failedRounds: with.NewCounter(prometheus.CounterOpts{Name: "round_failures_total", Help: "Rounds in which a request to Kubernetes failed."}),
		steps:        with.NewCounterVec(prometheus.CounterOpts{Name: "steps_total", Help: "Steps that were taken or have failed."}, []string{"set", "outcome"}),
		pods:         with.NewGaugeVec(prometheus.GaugeOpts{Name: "pods", Help: "Pods that are wanted, working, outdated or held."}, []string{"set", "state"}),
		waiting: with.NewGaugeVec(prometheus.GaugeOpts{
			Name: "waiting_seconds",
			Help: "Time since the last step, or 0 if the set is as wanted.",
		}, []string{"set"}),
	}
}

func (m *metrics) observeRound(now time.Time, err error) {
	if err != nil {
		m.failedRounds.Inc()
		return
	}
	m.lastRound.Set(float64(now.Unix()))
}

func (m *metrics) observeSet(o *snapshot, s *set, result stepResult, waited time.Duration) {
	for _, known := range []stepResult{stepTaken, stepFailed} {
		counter := m.steps.WithLabelValues(s.key, string(known))
		if known == result {
			counter.Inc()
		}
	}
	m.waiting.WithLabelValues(s.key).Set(waited.Seconds())
	m.pods.WithLabelValues(s.key, "wanted").Set(float64(s.wanted))
	for state, isIn := range map[string]func(*slot) bool{
		"working":  func(p *slot) bool { return o.problem(p)+o.nodeProblem(p) == "" },
		"outdated": s.isOutdated,
		"held":     func(p *slot) bool { return p.exists() && p.isHeld() },
	} {
		count := 0.0
		for _, p := range s.active() {
			if isIn(p) {
				count++
			}
		}
		m.pods.WithLabelValues(s.key, state).Set(count)
	}
}
