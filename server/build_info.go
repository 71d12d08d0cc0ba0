package server

import (
	"cmp"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"
)

// newBuildInfo returns the metric whose labels describe the program.
func newBuildInfo(version string) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name:        "metasrv_build_info",
		Help:        "Always 1. The labels have the versions of the member's program and of Go.",
		ConstLabels: prometheus.Labels{"version": cmp.Or(version, "unknown"), "goversion": runtime.Version()},
	}, func() float64 { return 1 })
}
