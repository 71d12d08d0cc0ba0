package failover

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

// The values of the outcome label of metasrv_failover_regions_total.
const (
	outcomeElected       = "elected"
	outcomeUnclean       = "elected_unclean"
	outcomeNodeRecovered = "node_came_back"
	outcomeRefused       = "refused"
	outcomeInSyncShrunk  = "left_in_sync_set"
)

// Metrics exports the failover counters, which span all terms, and gauges for the current term.
type Metrics struct {
	// loop is the failover loop of the current term. It is nil if this member is not the metasrv
	// leader.
	loop      atomic.Pointer[Loop]
	elections *prometheus.CounterVec

	// terms counts the terms in which this member was the metasrv leader. failures counts the nodes
	// that failed in these terms.
	terms, failures prometheus.Counter

	withoutLeader, failedNodes, halted, withheld *prometheus.Desc
}

// NewMetrics returns the metrics of a member. The caller must register them.
func NewMetrics() *Metrics {
	m := &Metrics{
		elections: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "metasrv_failover_regions_total",
			Help: "Regions that this member, as the metasrv leader, took from replicas that could not serve them, by outcome.",
		}, []string{"outcome"}),
		terms: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "metasrv_leader_terms_total", Help: "Terms that this member has begun as the metasrv leader.",
		}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "metasrv_node_failures_total",
			Help: "Datanodes that this member, as the metasrv leader, has found to have failed: whose leases had ended while nothing was heard of them.",
		}),
		withoutLeader: prometheus.NewDesc("metasrv_regions_without_leader",
			"Regions whose leader can't serve them, by why no other replica does. On the metasrv leader.", []string{"reason"}, nil),
		failedNodes: prometheus.NewDesc("metasrv_failed_nodes",
			"Datanodes that lead regions and whose leases have ended while they send no heartbeats. On the metasrv leader.", nil, nil),
		halted: prometheus.NewDesc("metasrv_failover_halted",
			"1 while no region is given to another datanode, by why: maintenance, storm or quarantine. On the metasrv leader.", []string{"reason"}, nil),
		withheld: prometheus.NewDesc("metasrv_withheld_grants",
			"Regions that are kept out of every lease, because their leadership is being taken away. On the metasrv leader.", nil, nil),
	}
	for _, outcome := range []string{outcomeElected, outcomeUnclean, outcomeNodeRecovered, outcomeRefused, outcomeInSyncShrunk} {
		m.elections.WithLabelValues(outcome)
	}
	return m
}

// beginTerm counts a new leader term, and makes f the source of the gauges.
func (m *Metrics) beginTerm(f *Loop) {
	m.terms.Inc()
	m.loop.Store(f)
}

func (m *Metrics) endTerm() { m.loop.Store(nil) }

func (m *Metrics) countOutcome(outcome string) { m.elections.WithLabelValues(outcome).Inc() }

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	m.elections.Describe(out)
	m.terms.Describe(out)
	m.failures.Describe(out)
	for _, d := range []*prometheus.Desc{m.withoutLeader, m.failedNodes, m.halted, m.withheld} {
		out <- d
	}
}

// Collect implements prometheus.Collector. Only the metasrv leader exports gauges.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	m.elections.Collect(out)
	m.terms.Collect(out)
	m.failures.Collect(out)
	f := m.loop.Load()
	if f == nil {
		return
	}
	found := f.status.Load()
	if found == nil {
		return
	}
	gauge := func(d *prometheus.Desc, v int, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	gauge(m.failedNodes, len(found.Failed))
	gauge(m.withheld, f.Tracker.WithheldRegionCount())
	for _, kind := range []string{control.HaltMaintenance, control.HaltStorm, control.HaltQuarantine} {
		on := 0
		if found.halt.Kind == kind {
			on = 1
		}
		gauge(m.halted, on, kind)
		gauge(m.withoutLeader, found.Leaderless[kind], kind)
	}
	for _, why := range []string{router.StandstillUnleased, router.StandstillGroup, router.StandstillSilent, router.StandstillLost, router.StandstillBlocked} {
		gauge(m.withoutLeader, found.Leaderless[why], why)
	}
}
