package monitor

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/internal/tablelimit"
)

// newLimitDesc describes a metric of one limit. The label table_id outlasts renames.
func newLimitDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("metasrv_table_limit_"+name, help, []string{"table", "table_id", "kind"}, nil)
}

var (
	tableLimitDesc      = newLimitDesc("units_per_second", "Limit of a table's reads or writes, in capacity units. Only the metasrv leader has it.")
	servedUnitsDesc     = newLimitDesc("served_units_total", "Capacity units that datanodes have served under the limit.")
	refusedUnitsDesc    = newLimitDesc("refused_units_total", "Capacity units that were refused because of the limit.")
	refusedRequestsDesc = newLimitDesc("refused_requests_total", "Requests that were refused because of the limit.")
)

// limitCollector exports the metrics of the tables that have limits.
type limitCollector struct{ member Member }

// Describe implements prometheus.Collector.
func (limitCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{tableLimitDesc, servedUnitsDesc, refusedUnitsDesc, refusedRequestsDesc} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (c limitCollector) Collect(out chan<- prometheus.Metric) {
	term := c.member.Term()
	if term == nil {
		return
	}
	for _, t := range term.Limits.Tables(time.Now()) {
		collectUsage(out, t.Reads, t.Name.String(), t.ID.String(), "read")
		collectUsage(out, t.Writes, t.Name.String(), t.ID.String(), "write")
	}
}

func collectUsage(out chan<- prometheus.Metric, u tablelimit.Usage, labels ...string) {
	if u.Stats == nil {
		return
	}
	out <- prometheus.MustNewConstMetric(tableLimitDesc, prometheus.GaugeValue, float64(u.Stats.Limit), labels...)
	out <- prometheus.MustNewConstMetric(servedUnitsDesc, prometheus.CounterValue, float64(u.ServedUnits), labels...)
	out <- prometheus.MustNewConstMetric(refusedUnitsDesc, prometheus.CounterValue, float64(u.RefusedUnits), labels...)
	out <- prometheus.MustNewConstMetric(refusedRequestsDesc, prometheus.CounterValue, float64(u.RefusedRequests), labels...)
}
