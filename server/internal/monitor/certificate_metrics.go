package monitor

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/certs"
)

// certificateCollector exports the validity periods of a member's certificates. It is keyed by port
// name ("client" or "peer").
type certificateCollector map[string]*certs.Store

var (
	notBeforeDesc = prometheus.NewDesc("metasrv_certificate_not_before_timestamp_seconds",
		"Time from which on a certificate is valid, by port (client or peer) and by whose certificate it is (member or ca).",
		[]string{"port", "certificate"}, nil)
	notAfterDesc = prometheus.NewDesc("metasrv_certificate_not_after_timestamp_seconds",
		"Time at which a certificate ends, by port (client or peer) and by whose certificate it is (member or ca).",
		[]string{"port", "certificate"}, nil)
)

// Describe implements prometheus.Collector.
func (certificateCollector) Describe(out chan<- *prometheus.Desc) {
	out <- notBeforeDesc
	out <- notAfterDesc
}

// Collect implements prometheus.Collector.
func (c certificateCollector) Collect(out chan<- prometheus.Metric) {
	for port, store := range c {
		own, cas := store.Validity()
		for whose, v := range map[string]certs.Validity{"member": own, "ca": cas} {
			if v.Until.IsZero() {
				continue
			}
			out <- prometheus.MustNewConstMetric(notBeforeDesc, prometheus.GaugeValue, float64(v.From.Unix()), port, whose)
			out <- prometheus.MustNewConstMetric(notAfterDesc, prometheus.GaugeValue, float64(v.Until.Unix()), port, whose)
		}
	}
}
