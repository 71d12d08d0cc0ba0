// Package prometheustest tests remote write with a real Prometheus and a cluster of processes. Run
// it with make prometheus.
package prometheustest
