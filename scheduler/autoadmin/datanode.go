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

// maxSpeedRatio is the factor by which the speeds of two machines may differ while they still count
// as the same size.
const maxSpeedRatio = 1.3

// addNodes adds the datanodes to m, with their capacities, speeds and utilisation.
func (b *balancer) addNodes(m *roundState, statuses []heartbeat.NodeStatus) {
	copies := map[metasrv.NodeID]int{}
	for _, r := range m.procedures {
		if procedure.IsCopyingReplica(r) {
			copies[metasrv.NodeID(r.Spec.NodeId)]++
			copies[metasrv.NodeID(r.Spec.TargetNodeId)]++
		}
	}
	maps.Copy(copies, m.outgoingCopies)
	b.usage.Add(m.now, statuses, copies)
	datanodes, reported := make([]heartbeat.NodeStatus, 0, len(statuses)), make([]usage.Datanode, 0, len(statuses))
	registered := make(map[metasrv.NodeID]bool, len(statuses))
	for _, s := range statuses {
		if s.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
			continue
		}
		d := b.usage.Datanode(s)
		if why := b.updateAvailability(m, s); why != "" {
			m.exclusionReasons[s.ID], d.Absent = why, true
		}
		datanodes, reported, registered[s.ID] = append(datanodes, s), append(reported, d), true
	}
	b.nodesSeen = true
	maps.DeleteFunc(b.availability, func(id metasrv.NodeID, _ *nodeAvailability) bool { return !registered[id] })
	b.speeds.PruneUnregistered(func(id metasrv.NodeID) bool { return registered[id] })
	m.Capacities = usage.CapacitiesOf(reported)
	m.ScaleUpToMean(usage.MinCapacity, reported)

	var live []metasrv.NodeID
	for i, s := range datanodes {
		n := b.toBalanceNode(m, s, reported[i], m.Of[i])
		if m.nodes = append(m.nodes, n); !n.Live {
			continue
		}
		live = append(live, s.ID)
		if copies[s.ID] == 0 {
			b.speeds.AddSample(s.ID, m.Load(float32(s.ReadLoad), float32(s.Rates.WCUs)), n.Capacity, s.Stat.GetCpuUsage())
		}
	}
	b.speeds.UpdateEstimates(m.now)
	speeds, all := b.speeds.RelativeSpeeds(live)
	for i := range m.nodes {
		if n := &m.nodes[i]; n.Live {
			n.Capacity, n.Speed, speeds = n.Capacity*all, speeds[0], speeds[1:]
			if m.Basis == usage.Reported { // never exceed the reported capacity
				n.Speed = min(n.Speed, 1/all)
			}
		}
	}
	b.trackOverloads(m)
	if !m.Sized {
		b.inferCapacityFromSpeed(m.nodes)
	}
}

// inferCapacityFromSpeed estimates capacities from measured speeds, for clusters whose nodes report
// no capacity. A single slow node is presumed faulty. Several similarly slow nodes are treated as
// smaller machines, and keep their share of leaders. This classification persists while some of
// them are down.
func (b *balancer) inferCapacityFromSpeed(nodes []balance.Node) {
	var slower []*balance.Node
	for i := range nodes {
		if n := &nodes[i]; n.Live && n.Speed < 1 {
			slower = append(slower, n)
		}
	}
	slices.SortFunc(slower, func(a, b *balance.Node) int { return cmp.Compare(a.Speed, b.Speed) })
	likePrevious := false
	for i, n := range slower {
		likeNext := i+1 < len(slower) && slower[i+1].Speed <= maxSpeedRatio*n.Speed
		p := b.availability[metasrv.NodeID(n.ID)]
		if likePrevious || likeNext {
			p.inferredSize = n.Speed
		}
		if p.inferredSize > 0 && p.inferredSize <= maxSpeedRatio*n.Speed {
			n.Capacity, n.Speed = n.Capacity*n.Speed, 1
		}
		likePrevious = likeNext
	}
}

// toBalanceNode converts a datanode's status to a balance.Node. It leaves Speed unset.
func (b *balancer) toBalanceNode(m *roundState, s heartbeat.NodeStatus, d usage.Datanode, capacity float64) balance.Node {
	info, p := s.Record.GetInfo(), b.availability[s.ID]
	n := balance.Node{
		ID: uint64(s.ID), Live: !d.Absent && s.Heard, Capacity: capacity, Labels: info.GetLabels(), Abilities: metasrvpb.AbilitiesOf(info.GetAbilities()...),
		SharedStore: metasrv.StoreID(info.GetSharedStoreId()), LacksDataVersion: s.LacksDataVersion,
		DiskMB: float64(info.GetCapacity().GetDiskBytes()) / 1e6, DiskUsedMB: float64(s.Stat.GetDiskUsedBytes()) / 1e6,
		Throughput: placement.Throughput{RCUs: d.MaxReads, WCUs: d.MaxWrites},
		Returned:   unixSeconds(p.rejoinedAt), OnProbation: m.now.Sub(p.rejoinedAt) < b.window*3/10,
	}
	if !n.Live {
		return n
	}
	// Ignore the capacity if it was estimated from CPU usage, because that estimate is a cluster
	// average and doesn't apply to a single node.
	part := func(used usage.Measured) float64 {
		if m.Basis == usage.Processors {
			return 0
		}
		return m.Load(used.Reads, used.Writes) / capacity
	}
	recent := b.usage.MeanSince(s.ID, m.now.Add(-b.window/5))
	n.Utilisation, n.Recent = max(part(d.Used), float64(d.Used.CPU)), max(part(recent), float64(recent.CPU))
	// Record a spike only if the node's read and write rates account for it. Otherwise noise in the
	// CPU usage would cause region moves.
	explained := max(part(recent), b.speeds.PredictCPUUsage(s.ID, m.Load(recent.Reads, recent.Writes)))
	if explained > spikeUtilisation && n.Recent > spikeUtilisation {
		p.spikedAt = m.now
	}
	if part(recent) > spikeUtilisation {
		p.overloadedAt = m.now
	}
	return n
}

// updateAvailability updates the availability of a node. It returns why the node is excluded from
// balancing, or "".
func (b *balancer) updateAvailability(m *roundState, s heartbeat.NodeStatus) string {
	p := b.availability[s.ID]
	if p == nil {
		p = newAvailability(s.Record, !b.nodesSeen, m.now)
		b.availability[s.ID] = p
	}
	why := exclusionReason(s)
	p.update(m.now, why == "", m.now.Sub(b.termStart) >= b.warmUpTime(), s.Record.GetIncarnation())
	if why == "" && p.isFlapping(m.now) {
		return reasonFlapping
	}
	if why == "" && s.Unsteady {
		return reasonUnsteady
	}
	if why == "" && s.InAvoidedZone {
		return reasonZoneLink
	}
	return why
}

// exclusionReason returns why the status of a node excludes it from balancing, or "".
func exclusionReason(s heartbeat.NodeStatus) string {
	info := s.Record.GetInfo()
	switch {
	case info.GetGroup() != "":
		return "belongs to a group, which manages its replicas itself"
	case s.Record.GetLegacy() || !info.GetKeepsLeases():
		return "keeps no leases"
	case s.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED:
		return "is drained, or being drained"
	case s.State != metasrvpb.NodeState_NODE_STATE_LIVE || !s.StoppingSince.IsZero():
		return reasonNotLive
	case s.Unable != "" || s.Stat.GetDiskFull():
		return reasonFailing
	}
	return ""
}

var fingerprintSeed = maphash.MakeSeed()

// fingerprint returns a hash of the live nodes and the settings. A changed hash triggers a
// placement check.
func (m *roundState) fingerprint() uint64 {
	type node struct {
		id                uint64
		returned          int64
		onProbation, full bool
		throughput        placement.Throughput
		abilities         metasrvpb.AbilitySet
		lacksDataVersion  bool
		store             metasrv.StoreID
		label, value      string
	}
	sum := m.Version
	for _, n := range m.nodes {
		if !n.Live {
			continue
		}
		sum += maphash.Comparable(fingerprintSeed, node{
			id: n.ID, returned: n.Returned, onProbation: n.OnProbation, full: n.Full(), throughput: n.Throughput, abilities: n.Abilities, store: n.SharedStore,
			lacksDataVersion: n.LacksDataVersion,
		})
		for label, value := range n.Labels {
			sum += maphash.Comparable(fingerprintSeed, node{id: n.ID, label: label, value: value})
		}
	}
	return sum
}

// utilisationStats returns the mean and the coefficient of variation of the live nodes'
// utilisation. from and to are the indexes in nodes of a move's source and target, or negative for
// none.
func utilisationStats(nodes []balance.Node, from, to int) *metasrvpb.LoadBalance {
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
