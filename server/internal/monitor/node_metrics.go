package monitor

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/raftfsm"
)

// nodeCollector exports the status of the local raft node as metrics.
type nodeCollector struct {
	node Member
	// ready reports whether the member passes its readiness checks.
	ready   func() bool
	metrics []nodeMetric
}

type nodeMetric struct {
	desc  *prometheus.Desc
	value func(raftfsm.Status) float64
}

func newNodeCollector(node Member, ready func() bool) *nodeCollector {
	metric := func(name, help string, value func(raftfsm.Status) float64) nodeMetric {
		return nodeMetric{prometheus.NewDesc("metasrv_"+name, help, nil, nil), value}
	}
	return &nodeCollector{node: node, ready: ready, metrics: []nodeMetric{
		metric("raft_election_timeout_seconds", "Current election timeout. It is above --election-timeout between far members, and while elections keep failing.",
			func(s raftfsm.Status) float64 { return s.ElectionTimeout.Seconds() }),
		metric("raft_term", "Current raft term.", func(s raftfsm.Status) float64 { return float64(s.Term) }),
		metric("raft_applied_index", "Last raft index in the member's state.",
			func(s raftfsm.Status) float64 { return float64(s.AppliedIndex) }),
		metric("raft_flushed_index", "Last raft index in the member's checkpoint file (state.db).",
			func(s raftfsm.Status) float64 { return float64(s.FlushedIndex) }),
		metric("state_revision", "Revision of the member's state.", func(s raftfsm.Status) float64 { return float64(s.Revision) }),
		metric("state_compared_index", "Last raft index at which the member found its state to be the same as another member's.",
			func(s raftfsm.Status) float64 { return float64(s.ComparedIndex) }),
		metric("state_split", "1 while members' states differ and no majority agrees on one, so that writes are refused, else 0.",
			func(s raftfsm.Status) float64 {
				if s.Split != "" {
					return 1
				}
				return 0
			}),
		metric("cluster_version", "Command version that every member knows.", func(s raftfsm.Status) float64 { return float64(s.ClusterVersion) }),
		metric("disk_free_bytes", "Free space on the disk of the member's data folder.",
			func(s raftfsm.Status) float64 { return float64(s.DiskFreeBytes) }),
		metric("disk_full", "1 while the member refuses writes because its disk is full, else 0.", func(s raftfsm.Status) float64 {
			if s.DiskFull != nil {
				return 1
			}
			return 0
		}),
		metric("feed_bytes", "Size of the changes that the member remembers for watches.",
			func(s raftfsm.Status) float64 { return float64(s.FeedBytes) }),
		metric("log_cache_bytes", "Size of the log entries that the member keeps in memory.",
			func(s raftfsm.Status) float64 { return float64(s.LogCacheBytes) }),
		metric("log_cache_entries", "Log entries that the member keeps in memory.",
			func(s raftfsm.Status) float64 { return float64(s.LogCacheEntries) }),
		metric("image_bytes", "Size of the member's checkpoint file (state.db).", func(s raftfsm.Status) float64 { return float64(s.ImageBytes) }),
	}}
}

var (
	isLeaderDesc = prometheus.NewDesc("metasrv_is_leader", "1 on the metasrv leader once it is ready, else 0.", nil, nil)
	readyDesc    = prometheus.NewDesc("metasrv_ready", "1 while clients may be sent to the member, as /readyz says, else 0.", nil, nil)
	stateAgeDesc = prometheus.NewDesc("metasrv_state_age_seconds",
		"How long ago the member's state was last known to be complete. Absent if the member has reached no metasrv leader since its start.", nil, nil)
)

// Describe implements prometheus.Collector.
func (c *nodeCollector) Describe(out chan<- *prometheus.Desc) {
	out <- isLeaderDesc
	out <- readyDesc
	out <- stateAgeDesc
	out <- memberRoundTripDesc
	out <- memberLinkDesc
	for _, m := range c.metrics {
		out <- m.desc
	}
}

// Collect implements prometheus.Collector.
func (c *nodeCollector) Collect(out chan<- prometheus.Metric) {
	status := c.node.Status()
	for _, m := range c.metrics {
		out <- prometheus.MustNewConstMetric(m.desc, prometheus.GaugeValue, m.value(status))
	}
	is := func(desc *prometheus.Desc, yes bool) {
		value := 0.0
		if yes {
			value = 1
		}
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value)
	}
	_, leads := c.node.Leadership()
	is(isLeaderDesc, leads)
	is(readyDesc, c.ready())
	if age, known := c.node.Age(); known {
		out <- prometheus.MustNewConstMetric(stateAgeDesc, prometheus.GaugeValue, age.Seconds())
	}
	for _, m := range c.node.MemberInfos() {
		if m.GetId() == c.node.ID() {
			collectLinks(out, m.GetLinks())
		}
	}
}
