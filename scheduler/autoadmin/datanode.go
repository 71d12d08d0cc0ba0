package autoadmin

import (
	"cmp"
	"hash/maphash"
	"maps"
	"math"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/placement"
	"github.com/metasrv/metasrv/scheduler/usage"
)

// sameSize is the largest ratio of the speeds of two machines of one kind.
const sameSize = 1.3

// assess adds the datanodes to a moment, with their capacities, speeds and utilisation.
func (b *balancer) assess(m *moment, statuses []heartbeat.NodeStatus) {
	copies := map[metasrv.NodeID]int{}
	for _, r := range m.procedures {
		if procedure.Copies(r) {
			copies[metasrv.NodeID(r.Spec.NodeId)]++
			copies[metasrv.NodeID(r.Spec.TargetNodeId)]++
		}
	}
	maps.Copy(copies, m.sources)
	b.usage.Add(m.now, statuses, copies)
	datanodes, reported := make([]heartbeat.NodeStatus, 0, len(statuses)), make([]usage.Datanode, 0, len(statuses))
	registered := make(map[metasrv.NodeID]bool, len(statuses))
	for _, s := range statuses {
		if s.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
			continue
		}
		d := b.usage.Datanode(s)
		if why := b.barred(m, s); why != "" {
			m.barred[s.ID], d.Absent = why, true
		}
		datanodes, reported, registered[s.ID] = append(datanodes, s), append(reported, d), true
	}
	b.assessed = true
	maps.DeleteFunc(b.presence, func(id metasrv.NodeID, _ *presence) bool { return !registered[id] })
	b.speeds.Keep(func(id metasrv.NodeID) bool { return registered[id] })
	m.Capacities = usage.CapacitiesOf(reported)
	m.AtLeast(usage.MinCapacity, reported)

	var live []metasrv.NodeID
	for i, s := range datanodes {
		n := b.node(m, s, reported[i], m.Of[i])
		if m.nodes = append(m.nodes, n); !n.Live {
			continue
		}
		live = append(live, s.ID)
		if copies[s.ID] == 0 {
			b.speeds.Add(s.ID, m.Load(float32(s.ReadLoad), float32(s.Rates.WCUs)), n.Capacity, s.Stat.GetCpuUsage())
		}
	}
	b.speeds.Learn(m.now)
	speeds, all := b.speeds.Compare(live)
	for i := range m.nodes {
		if n := &m.nodes[i]; n.Live {
			n.Capacity, n.Speed, speeds = n.Capacity*all, speeds[0], speeds[1:]
			if m.Basis == usage.Reported { // no node is planned beyond what it states
				n.Speed = min(n.Speed, 1/all)
			}
		}
	}
	if !m.Sized {
		b.sizeBySpeed(m.nodes)
	}
}

// sizeBySpeed is for nodes that say nothing of their size. If several of them are about equally
// slow, they are smaller machines and not faulty ones. So they keep their part of the leaders,
// also while the others of their size are away.
func (b *balancer) sizeBySpeed(nodes []balance.Node) {
	var slower []*balance.Node
	for i := range nodes {
		if n := &nodes[i]; n.Live && n.Speed < 1 {
			slower = append(slower, n)
		}
	}
	slices.SortFunc(slower, func(a, b *balance.Node) int { return cmp.Compare(a.Speed, b.Speed) })
	likePrevious := false
	for i, n := range slower {
		likeNext := i+1 < len(slower) && slower[i+1].Speed <= sameSize*n.Speed
		p := b.presence[metasrv.NodeID(n.ID)]
		if likePrevious || likeNext {
			p.size = n.Speed
		}
		if p.size > 0 && p.size <= sameSize*n.Speed {
			n.Capacity, n.Speed = n.Capacity*n.Speed, 1
		}
		likePrevious = likeNext
	}
}

// node returns a datanode in the form that package balance needs, without its speed.
func (b *balancer) node(m *moment, s heartbeat.NodeStatus, d usage.Datanode, capacity float64) balance.Node {
	info, p := s.Record.GetInfo(), b.presence[s.ID]
	n := balance.Node{
		ID: uint64(s.ID), Live: !d.Absent && s.Heard, Capacity: capacity, Labels: info.GetLabels(),
		DiskMB: float64(info.GetCapacity().GetDiskBytes()) / 1e6, DiskUsedMB: float64(s.Stat.GetDiskUsedBytes()) / 1e6,
		Throughput: placement.Throughput{RCUs: d.MaxReads, WCUs: d.MaxWrites},
		Returned:   unix(p.returned), OnProbation: m.now.Sub(p.returned) < b.window*3/10,
	}
	if !n.Live {
		return n
	}
	// A capacity by the processors is that of an average node, so it says nothing about this one.
	part := func(used usage.Measured) float64 {
		if m.Basis == usage.Processors {
			return 0
		}
		return m.Load(used.Reads, used.Writes) / capacity
	}
	recent := b.usage.Since(s.ID, m.now.Add(-b.window/5))
	n.Utilisation, n.Recent = max(part(d.Used), float64(d.Used.CPU)), max(part(recent), float64(recent.CPU))
	// The load has to explain a spike. Otherwise noise in the CPU usage would move regions.
	explained := max(part(recent), b.speeds.Needs(s.ID, m.Load(recent.Reads, recent.Writes)))
	if explained > spikeLevel && n.Recent > spikeLevel {
		p.spiked = m.now
	}
	if part(recent) > spikeLevel {
		p.overloaded = m.now
	}
	return n
}

// barred follows the presence of a node, and returns why it is left alone, or "".
func (b *balancer) barred(m *moment, s heartbeat.NodeStatus) string {
	p := b.presence[s.ID]
	if p == nil {
		p = newPresence(s.Record, !b.assessed, m.now)
		b.presence[s.ID] = p
	}
	why := barred(s)
	p.follow(m.now, why == "", m.now.Sub(b.began) >= b.settleFor(), s.Record.GetIncarnation())
	if why == "" && p.flaps(m.now) {
		return flapping
	}
	return why
}

// barred returns why a node is left alone, by its present status, or "".
func barred(s heartbeat.NodeStatus) string {
	info := s.Record.GetInfo()
	switch {
	case info.GetGroup() != "":
		return "belongs to a group, which manages its replicas itself"
	case s.Record.GetLegacy() || !info.GetKeepsLeases():
		return "keeps no leases"
	case s.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED:
		return "is drained, or being drained"
	case s.State != metasrvpb.NodeState_NODE_STATE_LIVE:
		return notLive
	case s.Unable != "":
		return unable
	}
	return ""
}

var shapeSeed = maphash.MakeSeed()

// shape returns a number that changes when the nodes or the settings may call for corrections.
func (m *moment) shape() uint64 {
	type node struct {
		id                uint64
		returned          int64
		onProbation, full bool
		throughput        placement.Throughput
		label, value      string
	}
	sum := m.Version
	for _, n := range m.nodes {
		if !n.Live {
			continue
		}
		sum += maphash.Comparable(shapeSeed, node{id: n.ID, returned: n.Returned, onProbation: n.OnProbation, full: n.Full(), throughput: n.Throughput})
		for label, value := range n.Labels {
			sum += maphash.Comparable(shapeSeed, node{id: n.ID, label: label, value: value})
		}
	}
	return sum
}

// balanceOf returns how evenly the live nodes are used. from and to are positions of nodes.
func balanceOf(nodes []balance.Node, from, to int) *metasrvpb.LoadBalance {
	sum, squares, n := 0.0, 0.0, 0.0
	for _, node := range nodes {
		if node.Live {
			n++
			sum += node.Utilisation
			squares += node.Utilisation * node.Utilisation
		}
	}
	if n == 0 || sum == 0 {
		return nil
	}
	mean := sum / n
	b := &metasrvpb.LoadBalance{MeanUtilisation: mean, Spread: math.Sqrt(max(0, squares/n-mean*mean)) / mean}
	if from >= 0 && to >= 0 {
		b.FromUtilisation, b.ToUtilisation = nodes[from].Utilisation, nodes[to].Utilisation
	}
	return b
}
