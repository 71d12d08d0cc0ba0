package simulate

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/usage"
)

// RecordedNodes holds the datanodes of a real cluster, with capacities computed as in the
// scheduler.
type RecordedNodes struct {
	listed     []*metasrvpb.Node
	usage      []usage.Datanode
	capacities usage.Capacities
}

// RecordNodes computes the capacities of the listed datanodes. If the capacities must be estimated
// from load, it calls fetchMinutes for each datanode's recent per-minute loads. It fails only if
// fetchMinutes fails.
func RecordNodes(listed []*metasrvpb.Node, fetchMinutes func(node uint64) ([]*metasrvpb.LoadInterval, error)) (*RecordedNodes, error) {
	r := &RecordedNodes{listed: listed}
	// Mark the datanodes excluded from balancing as absent. If all are excluded, keep them all, so
	// that the scenario isn't empty.
	anyEligible := slices.ContainsFunc(listed, isBalancingEligible)
	for _, n := range listed {
		d := usageOf(n)
		d.Absent = anyEligible && !isBalancingEligible(n)
		r.usage = append(r.usage, d)
	}
	if r.capacities = usage.CapacitiesOf(r.usage); r.capacities.Basis > usage.Assumed {
		r.capacities.ScaleUpToMean(usage.MinCapacity, r.usage)
		return r, nil
	}
	// The capacities must be estimated from the load. A single heartbeat is too noisy for that, so
	// use the mean of the last load window.
	for i, n := range listed {
		recent, err := fetchMinutes(n.GetPeer().GetId())
		if err != nil {
			return nil, err
		}
		if len(recent) > 0 {
			r.usage[i].Used = meanOfWindow(recent)
		}
	}
	if r.capacities = usage.CapacitiesOf(r.usage); r.capacities.Basis != usage.Unknown {
		r.capacities.ScaleUpToMean(usage.MinCapacity, r.usage)
	}
	return r, nil
}

// isBalancingEligible reports whether datanode n takes part in load balancing.
func isBalancingEligible(n *metasrvpb.Node) bool {
	return n.State == metasrvpb.NodeState_NODE_STATE_LIVE && n.Drain == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED &&
		n.GetInfo().GetKeepsLeases() && !n.Legacy && n.GetInfo().GetGroup() == ""
}

// usageOf returns the declared capacity of n and the load in its last heartbeat.
func usageOf(n *metasrvpb.Node) usage.Datanode {
	c := n.GetInfo().GetCapacity()
	return usage.Datanode{
		MaxReads: float64(c.GetRcusPerSecond()), MaxWrites: float64(c.GetWcusPerSecond()), Cores: c.Cores(),
		Known: n.Stat != nil, Used: usage.Measured{
			Reads:  float32(heartbeat.ReadLoad(c, n.RcusPerSecond, n.CcusPerSecond)),
			Writes: float32(n.WcusPerSecond), CPU: float32(n.Stat.GetCpuUsage()),
		},
	}
}

// meanOfWindow averages the per-minute loads of the last load.Window.
func meanOfWindow(minutes []*metasrvpb.LoadInterval) (mean usage.Measured) {
	minutes = minutes[max(0, len(minutes)-load.Window/60):]
	for _, m := range minutes {
		mean.Reads += float32(m.GetMean().GetRcusPerSecond() / float64(len(minutes)))
		mean.Writes += float32(m.GetMean().GetWcusPerSecond() / float64(len(minutes)))
	}
	return mean
}

// Positions maps each node id to its index in Scenario.Nodes.
func (r *RecordedNodes) Positions() map[uint64]int {
	positions := make(map[uint64]int, len(r.listed))
	for i, n := range r.listed {
		positions[n.GetPeer().GetId()] = i
	}
	return positions
}

// WritesToReadUnits converts write loads to the equivalent read capacity units.
func (r *RecordedNodes) WritesToReadUnits(writes []float32) []float32 {
	weighted := make([]float32, len(writes))
	for i, w := range writes {
		weighted[i] = float32(r.capacities.Load(0, w))
	}
	return weighted
}

// Nodes returns the nodes of the scenario. Nodes that are excluded from balancing are marked
// Absent. They get their declared capacity if the cluster uses declared capacities, and the mean
// capacity otherwise.
func (r *RecordedNodes) Nodes() []Node {
	sum, count := 0.0, 0.0
	for _, capacity := range r.capacities.Of {
		if capacity > 0 {
			sum, count = sum+capacity, count+1
		}
	}
	nodes := make([]Node, len(r.listed))
	for i, d := range r.usage {
		stated := 0.0
		if r.capacities.Basis == usage.Reported {
			stated = d.MaxReads
		}
		info := r.listed[i].GetInfo()
		nodes[i] = Node{
			Capacity: cmp.Or(r.capacities.Of[i], stated, sum/max(1, count)), Absent: d.Absent,
			Labels: labelsOf(info), DiskMB: float64(info.GetCapacity().GetDiskBytes()) / 1e6,
		}
	}
	return nodes
}

// labelsOf returns the labels of a node, or nil if it has none.
func labelsOf(info *metasrvpb.NodeInfo) *map[string]string {
	if len(info.GetLabels()) == 0 {
		return nil
	}
	return &info.Labels
}
