package replicated

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

const clientMetricPrefix = "metasrv_frontend_"

// clientMetrics has no labels for tables or datanodes, because their number has no bound.
type clientMetrics struct {
	writes, reads, followerReads, scans callMetrics
}

// callMetrics describes one kind of the calls of a Client.
type callMetrics struct {
	requestMetrics
	attempts prometheus.Counter
}

// newClientMetrics adds the metrics to registry, unless that is nil or has them already.
func newClientMetrics(registry prometheus.Registerer) (*clientMetrics, error) {
	durations, durationsErr := registerOnce(registry, newRequestDurations(clientMetricPrefix, "Time for the calls of clients, including their retries."))
	attempts, attemptsErr := registerOnce(registry, prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: clientMetricPrefix + "attempts_total", Help: "Requests that clients have sent to datanodes, including retries.",
	}, []string{"kind"}))
	calls := func(kind string) callMetrics {
		return callMetrics{requestMetricsOf(durations, kind), attempts.WithLabelValues(kind)}
	}
	metrics := &clientMetrics{writes: calls("write"), reads: calls("read"), followerReads: calls("follower_read"), scans: calls("scan")}
	return metrics, errors.Join(durationsErr, attemptsErr)
}

// registerOnce registers a collector, or returns the equal one that registry has.
func registerOnce[C prometheus.Collector](registry prometheus.Registerer, collector C) (C, error) {
	if registry == nil {
		return collector, nil
	}
	err := registry.Register(collector)
	if registered, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
		if existing, ok := registered.ExistingCollector.(C); ok {
			return existing, nil
		}
	}
	return collector, err
}
