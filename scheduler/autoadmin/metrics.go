package autoadmin

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Values of the "outcome" label of metasrv_scheduler_decisions_total.
const (
	outcomeProposed = "proposed"
	outcomeStarted  = "started"
	outcomeExpired  = "expired"
)

// Metrics exports decision counters and datanode utilisation gauges to Prometheus. It outlives
// leader terms.
type Metrics struct {
	// loop is the loop of the current term. It is nil if this member is not the metasrv leader.
	loop      atomic.Pointer[Loop]
	decisions *prometheus.CounterVec

	spread, utilisation *prometheus.Desc
}

// NewMetrics returns the load balancing metrics. The caller must register them.
func NewMetrics() *Metrics {
	m := &Metrics{
		decisions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "metasrv_scheduler_decisions_total",
			Help: "Decisions that this member, as the metasrv leader, made because of load, by policy and by what became of them.",
		}, []string{"policy", "outcome"}),
		spread: prometheus.NewDesc("metasrv_datanodes_load_spread",
			"Coefficient of variation of the utilisation of the datanodes in the last 10 minutes. 0 is even. On the metasrv leader.", nil, nil),
		utilisation: prometheus.NewDesc("metasrv_datanodes_utilisation",
			"Mean utilisation of the datanodes in the last 10 minutes. 1 is fully used. On the metasrv leader.", nil, nil),
	}
	for _, p := range policies {
		for _, outcome := range []string{outcomeProposed, outcomeStarted, outcomeExpired} {
			m.decisions.WithLabelValues(policyName(p), outcome)
		}
	}
	return m
}

func (m *Metrics) countDecision(p metasrvpb.SchedulerPolicy, outcome string) {
	m.decisions.WithLabelValues(policyName(p), outcome).Inc()
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	m.decisions.Describe(out)
	out <- m.spread
	out <- m.utilisation
}

// Collect implements prometheus.Collector. Only the metasrv leader exports gauges.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	m.decisions.Collect(out)
	l := m.loop.Load()
	if l == nil {
		return
	}
	if b := l.Balance(); b != nil {
		out <- prometheus.MustNewConstMetric(m.spread, prometheus.GaugeValue, b.Spread)
		out <- prometheus.MustNewConstMetric(m.utilisation, prometheus.GaugeValue, b.MeanUtilisation)
	}
}
