package monitor

import (
	"context"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// clusterStats holds the values of the cluster-wide metrics. It is cached with the health status,
// because computing the totals scans all regions.
type clusterStats struct {
	totals  *metasrvpb.StatsResponse
	members []*metasrvpb.Member
	// nodes counts the registered nodes.
	nodes map[nodeRoleAndState]int
	// missingDatanodes counts the datanodes that are down, except for drained ones.
	missingDatanodes int
	roundTrips       zoneRoundTrips
	// leaseWaits lists the node leases that must expire before their regions can get a new leader.
	// collectedAt is when the list was read.
	leaseWaits  []observed.NodeLeaseWait
	collectedAt time.Time
	// procedures is nil until the first progress check of the term has finished.
	procedures *ProcedureProgress
}

type nodeRoleAndState struct {
	role  metasrvpb.NodeRole
	state metasrvpb.NodeState
}

// collectStats gathers the values of the cluster-wide metrics. It fails on followers.
func (m *Monitor) collectStats(ctx context.Context) (f clusterStats, err error) {
	if f.totals, err = m.ClusterStats(ctx, &metasrvpb.StatsRequest{}); err != nil {
		return f, err
	}
	t := m.member.Term()
	if t == nil {
		return f, m.member.NotLeaderError()
	}
	f.members, f.nodes, f.collectedAt = m.member.MemberInfos(), map[nodeRoleAndState]int{}, time.Now()
	view := m.member.View()
	nodes, err := t.Tracker.Nodes(view, f.collectedAt)
	if err != nil {
		return f, err
	}
	for _, n := range nodes {
		f.nodes[nodeRoleAndState{n.Role, n.State}]++
		if n.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE && n.State == metasrvpb.NodeState_NODE_STATE_DOWN &&
			n.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_DRAINED {
			f.missingDatanodes++
		}
	}
	f.roundTrips = roundTripsByZone(nodes)
	if f.leaseWaits, err = observed.LeaseWaits(ctx, view, t.Tracker, m.member.ReplicaCounter(), f.collectedAt); err != nil {
		return f, err
	}
	f.procedures = m.Progress.Load()
	return f, nil
}

// newClusterMetricDesc returns the descriptor of a cluster-wide metric, which only the leader
// exports.
func newClusterMetricDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("metasrv_"+name, help+" Only on the metasrv leader.", labels, nil)
}

var (
	clusterHealthDesc    = newClusterMetricDesc("cluster_health", "1 for the state of the whole cluster, else 0.", "state")
	outageDesc           = newClusterMetricDesc("cluster_outage", "1 if rows of the database can't be written or read, else 0.")
	memberFailuresDesc   = newClusterMetricDesc("member_failures_tolerated", "How many more voters may fail before there is no majority.")
	datanodeFailuresDesc = newClusterMetricDesc("datanode_failures_tolerated",
		"How many more datanodes may fail before a region has too few in-sync replicas for a write.")
	problemsDesc         = newClusterMetricDesc("cluster_problems", "Number of problems that metactl status names.")
	problemDesc          = newClusterMetricDesc("cluster_problem", "1 for each problem of a member that runs, or of the addresses. Absent otherwise.", "kind", "member")
	noticesDesc          = newClusterMetricDesc("cluster_notices", "Number of notices that metactl status shows.")
	memberSilentDesc     = newClusterMetricDesc("member_silent_seconds", "How long a member has not responded to the metasrv leader. 0 if it responds.", "member")
	nodesDesc            = newClusterMetricDesc("nodes", "Registered nodes, by role and by state.", "role", "state")
	missingDatanodesDesc = newClusterMetricDesc("datanodes_missing", "Datanodes that are down, except for drained ones.")
	tablesDesc           = newClusterMetricDesc("tables", "Tables.")
	regionsDesc          = newClusterMetricDesc("regions", "Regions.")
	unservedRegionsDesc  = newClusterMetricDesc("regions_unserved", "Regions that can't be written, while no other node can lead them.")
	readOnlyRegionsDesc  = newClusterMetricDesc("regions_read_only", "Regions that refuse writes, because they are below their minimum of in-sync replicas.")
	lostRegionsDesc      = newClusterMetricDesc("regions_lost", "Unserved regions of which no node has all rows.")
	underReplicatedDesc  = newClusterMetricDesc("regions_short_of_replicas",
		"Regions that are served, and have fewer complete replicas on working nodes than their table wants.")
	waitingRegionsDesc = newClusterMetricDesc("regions_waiting_for_lease",
		"Regions of nodes that are silent, or that lose regions, while a lease keeps other nodes from leading these regions.")
	leaseEndDesc = newClusterMetricDesc("lease_wait_end_timestamp_seconds",
		"Time at which the last lease ends for which regions wait. Absent if no region waits.")
	proceduresDesc = newClusterMetricDesc("procedures_running", "Procedures that have not ended.")
	stallDesc      = newClusterMetricDesc("procedure_standstill_seconds", "Longest time for which a running procedure has made no progress.")
)

// Describe implements prometheus.Collector.
func (h *healthCache) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		clusterHealthDesc, outageDesc, memberFailuresDesc, datanodeFailuresDesc, problemsDesc, problemDesc, noticesDesc, memberSilentDesc,
		nodesDesc, missingDatanodesDesc, nodeRoundTripDesc, zoneRoundTripDesc, tablesDesc, regionsDesc,
		unservedRegionsDesc, readOnlyRegionsDesc, lostRegionsDesc, underReplicatedDesc, waitingRegionsDesc, leaseEndDesc, proceduresDesc, stallDesc,
	} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (h *healthCache) Collect(out chan<- prometheus.Metric) {
	result, err := h.get()
	if err != nil {
		return
	}
	gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	for _, state := range []health.State{health.Healthy, health.Degraded, health.Unavailable} {
		is := 0.0
		if result.State == state {
			is = 1
		}
		gauge(clusterHealthDesc, is, string(state))
	}
	outage := 0.0
	if result.Outage {
		outage = 1
	}
	gauge(outageDesc, outage)
	gauge(memberFailuresDesc, float64(result.MemberFailures))
	if result.DatanodeFailures != nil {
		gauge(datanodeFailuresDesc, float64(*result.DatanodeFailures))
	}
	gauge(problemsDesc, float64(len(result.Problems)))
	for _, p := range result.reportedProblems {
		gauge(problemDesc, 1, p.GetKind(), p.GetMember())
	}
	gauge(noticesDesc, float64(len(result.Notices)))
	result.stats.collect(gauge)
}

func (f *clusterStats) collect(gauge func(desc *prometheus.Desc, value float64, labels ...string)) {
	for _, m := range f.members {
		gauge(memberSilentDesc, float64(m.GetSilentMs())/1000, m.GetId())
	}
	for _, role := range []metasrvpb.NodeRole{metasrvpb.NodeRole_NODE_ROLE_DATANODE, metasrvpb.NodeRole_NODE_ROLE_FRONTEND} {
		for _, state := range []metasrvpb.NodeState{
			metasrvpb.NodeState_NODE_STATE_LIVE, metasrvpb.NodeState_NODE_STATE_SUSPECT,
			metasrvpb.NodeState_NODE_STATE_DOWN, metasrvpb.NodeState_NODE_STATE_UNKNOWN,
		} {
			gauge(nodesDesc, float64(f.nodes[nodeRoleAndState{role, state}]),
				strings.ToLower(strings.TrimPrefix(role.String(), "NODE_ROLE_")), strings.ToLower(strings.TrimPrefix(state.String(), "NODE_STATE_")))
		}
	}
	gauge(missingDatanodesDesc, float64(f.missingDatanodes))
	f.roundTrips.collect(gauge)
	gauge(tablesDesc, float64(f.totals.GetTables()))
	gauge(regionsDesc, float64(f.totals.GetRegions()))
	gauge(unservedRegionsDesc, float64(f.totals.GetUnservedRegions()))
	gauge(readOnlyRegionsDesc, float64(f.totals.GetReadOnlyRegions()))
	gauge(lostRegionsDesc, float64(f.totals.GetLostRegions()))
	gauge(underReplicatedDesc, float64(f.totals.GetShortRegions()))
	waiting, last := 0, f.collectedAt
	for _, w := range f.leaseWaits {
		waiting += w.Regions
		if w.Until.After(last) {
			last = w.Until
		}
	}
	gauge(waitingRegionsDesc, float64(waiting))
	if waiting > 0 {
		// Convert the lease expiry from monotonic to wall-clock time.
		gauge(leaseEndDesc, float64(time.Now().Add(time.Until(last)).UnixMilli())/1000)
	}
	if f.procedures != nil {
		gauge(proceduresDesc, float64(f.procedures.Running))
		gauge(stallDesc, f.procedures.LongestStall.For.Seconds())
	}
}
