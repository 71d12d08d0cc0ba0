package autoadmin

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/scheduler/usage"
)

const (
	// saturatedCPU is the CPU usage above which a datanode can't show a change of its load.
	saturatedCPU = 0.95
	// replicaLoadPeriod is the period whose mean lags as much as heartbeat.RecentLoad does.
	replicaLoadPeriod = 4 * time.Minute
)

// nodeReading is the load and utilisation of a datanode, averaged over the same heartbeats. The
// zero value means unknown.
type nodeReading struct {
	utilisation float64
	// load and capacity are in capacity units per second.
	load, capacity float64
	// discrepancy is the load that the replicas report, minus the node's own total.
	discrepancy float64
	// copying is true if the utilisation includes the cost of copying replicas.
	copying   bool
	saturated bool
}

// isComparableTo reports whether the utilisation should follow the load between two readings.
func (r nodeReading) isComparableTo(later nodeReading) bool {
	return r.capacity > 0 && later.capacity > 0 && !r.saturated && !later.saturated && r.copying == later.copying
}

// readNode returns the reading of a node, without its discrepancy.
func (b *balancer) readNode(m *roundState, index int) nodeReading {
	n := &m.nodes[index]
	if !n.Live || m.Basis < usage.Processors {
		return nodeReading{}
	}
	used, undisturbed := b.usage.Mean(metasrv.NodeID(n.ID), true)
	if !undisturbed {
		used, _ = b.usage.Mean(metasrv.NodeID(n.ID), false)
	}
	r := nodeReading{
		utilisation: float64(used.CPU), load: m.Load(used.Reads, used.Writes), capacity: n.Capacity * n.Speed,
		copying: !undisturbed, saturated: used.CPU > saturatedCPU,
	}
	if m.Basis == usage.Reported {
		r.utilisation = max(r.utilisation, r.load/m.Of[index])
	}
	return r
}

// nodeReader returns a function that reads a node by its id. It scans each node's replicas once.
func (b *balancer) nodeReader(m *roundState) func(node uint64) nodeReading {
	cache := map[uint64]nodeReading{}
	return func(node uint64) nodeReading {
		r, cached := cache[node]
		index := m.liveNodeIndex(node)
		if cached || index < 0 {
			return r
		}
		r = b.readNode(m, index)
		if m.replicaLoad != nil {
			total := b.usage.MeanSince(metasrv.NodeID(node), m.now.Add(-replicaLoadPeriod))
			r.discrepancy = m.replicaLoad(metasrv.NodeID(node)) - m.Load(total.Reads, total.Writes)
		}
		cache[node] = r
		return r
	}
}

// sumReplicaLoads returns the recent load that the replicas of a node report.
func (l *Loop) sumReplicaLoads(m *roundState, statuses []heartbeat.NodeStatus, node metasrv.NodeID) (sum float64) {
	status := &statuses[slices.IndexFunc(statuses, func(s heartbeat.NodeStatus) bool { return s.ID == node })]
	for _, r := range l.Tracker.AppendRegions(nil, node) {
		recent := status.RecentLoad(&r)
		sum += m.Load(float32(recent.Reads), float32(recent.Writes))
	}
	return sum
}
