package simulate

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/usage"
)

// RecordedNodes has the datanodes of a cluster, with the capacities that the scheduler computes.
type RecordedNodes struct {
	listed     []*metasrvpb.Node
	usage      []usage.Datanode
	capacities usage.Capacities
}

// RecordNodes computes the capacities of datanodes. minutes returns a datanode's recent load per
// minute, and is only called if the capacities must be assumed. RecordNodes returns its errors.
func RecordNodes(listed []*metasrvpb.Node, minutes func(node uint64) ([]*metasrvpb.LoadInterval, error)) (*RecordedNodes, error) {
	r := &RecordedNodes{listed: listed}
	// If the scheduler balances no datanode, the scenario shows what it would do with all of them.
	some := slices.ContainsFunc(listed, isBalanced)
	for _, n := range listed {
		d := usageOf(n)
		d.Absent = some && !isBalanced(n)
		r.usage = append(r.usage, d)
	}
	if r.capacities = usage.CapacitiesOf(r.usage); r.capacities.Basis > usage.Assumed {
		r.capacities.AtLeast(usage.MinCapacity, r.usage)
		return r, nil
	}
	// Assumed capacities follow the load, which a single report doesn't show.
	for i, n := range listed {
		recent, err := minutes(n.GetPeer().GetId())
		if err != nil {
			return nil, err
		}
		if len(recent) > 0 {
			r.usage[i].Used = meanOfWindow(recent)
		}
	}
	if r.capacities = usage.CapacitiesOf(r.usage); r.capacities.Basis != usage.Unknown {
		r.capacities.AtLeast(usage.MinCapacity, r.usage)
	}
	return r, nil
}

// isBalanced reports whether the scheduler moves load from and to a datanode.
func isBalanced(n *metasrvpb.Node) bool {
	return n.State == metasrvpb.NodeState_NODE_STATE_LIVE && n.Drain == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED &&
		n.GetInfo().GetKeepsLeases() && !n.Legacy && n.GetInfo().GetGroup() == ""
}

// usageOf returns the stated capacity of a datanode, and its last report.
func usageOf(n *metasrvpb.Node) usage.Datanode {
	c := n.GetInfo().GetCapacity()
	return usage.Datanode{
		MaxReads: float64(c.GetRcusPerSecond()), MaxWrites: float64(c.GetWcusPerSecond()), Cores: float64(c.GetCpuCores()),
		Known: n.Stat != nil, Used: usage.Measured{
			Reads:  float32(heartbeat.ReadLoad(c, n.RcusPerSecond, n.CcusPerSecond)),
			Writes: float32(n.WcusPerSecond), CPU: float32(n.Stat.GetCpuUsage()),
		},
	}
}

// meanOfWindow returns the mean load of the minutes in the last load.Window.
func meanOfWindow(minutes []*metasrvpb.LoadInterval) (mean usage.Measured) {
	minutes = minutes[max(0, len(minutes)-load.Window/60):]
	for _, m := range minutes {
		mean.Reads += float32(m.GetMean().GetRcusPerSecond() / float64(len(minutes)))
		mean.Writes += float32(m.GetMean().GetWcusPerSecond() / float64(len(minutes)))
	}
	return mean
}

// Positions returns the position of each node in the scenario, by its id.
func (r *RecordedNodes) Positions() map[uint64]int {
	positions := make(map[uint64]int, len(r.listed))
	for i, n := range r.listed {
		positions[n.GetPeer().GetId()] = i
	}
	return positions
}

// Weigh converts write loads to read capacity units.
func (r *RecordedNodes) Weigh(writes []float32) []float32 {
	weighted := make([]float32, len(writes))
	for i, w := range writes {
		weighted[i] = float32(r.capacities.Load(0, w))
	}
	return weighted
}

// Nodes returns the nodes of the scenario. A node that the scheduler leaves alone is absent. It
// has its stated capacity if the others do, and their mean capacity otherwise.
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
