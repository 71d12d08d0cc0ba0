package pipeline

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
)

// Metrics holds the gRPC request and stream metrics.
type Metrics struct {
	duration *prometheus.HistogramVec
	// okObservers caches each method's histogram for status OK, to avoid a label lookup per
	// request.
	okObservers sync.Map
	openStreams *prometheus.GaugeVec
}

// NewMetrics creates and registers the metrics.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "metasrv_grpc_request_duration_seconds",
			Help:    "Time from the arrival of a request to its response. For a stream, its lifetime.",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
		}, []string{"method", "code"}),
		openStreams: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "metasrv_grpc_open_streams",
			Help: "Streams that are open now.",
		}, []string{"method"}),
	}
	r.MustRegister(m.duration, m.openStreams)
	return m
}

// observe records a completed request.
func (m *Metrics) observe(method string, code codes.Code, elapsed time.Duration) {
	if code != codes.OK {
		m.duration.WithLabelValues(method, code.String()).Observe(elapsed.Seconds())
		return
	}
	observer, known := m.okObservers.Load(method)
	if !known {
		observer, _ = m.okObservers.LoadOrStore(method, m.duration.WithLabelValues(method, code.String()))
	}
	observer.(prometheus.Observer).Observe(elapsed.Seconds())
}
