package balance

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// toPlacementCluster converts the nodes and rules of c to a placement.Cluster, which checks
// constraints.
func (c *Cluster) toPlacementCluster() *placement.Cluster {
	nodes := make([]placement.Node, len(c.Nodes))
	for i, n := range c.Nodes {
		nodes[i] = placement.Node{
			Labels: n.Labels, Abilities: n.Abilities, SharedStore: n.SharedStore, Available: n.Live, Disk: n.DiskMB, DiskUsed: n.DiskUsedMB, Capacity: n.Throughput,
			LacksDataVersion: n.LacksDataVersion,
		}
	}
	return placement.New(nodes, c.Rules)
}

// toPlacementRegion converts r to a placement.Region whose Load is the load of the given replica.
func (r *Region) toPlacementRegion(replica int) placement.Region {
	return placement.Region{
		Rules: r.Rules, Abilities: r.Abilities, SharedStore: r.SharedStore, Replicas: r.Replicas, Size: r.MB, Reserved: r.Reserved, Load: r.throughput(replica),
	}
}

// throughput returns the current load of the given replica.
func (r *Region) throughput(replica int) placement.Throughput {
	now := r.History.Current()
	return placement.Throughput{RCUs: float64(now.Read) * r.ReadShare(replica), WCUs: float64(now.Write)}
}

// addThroughput adds the reserved and used throughput of a replica to a node. With sign -1, it
// subtracts them.
func (p *plan) addThroughput(r *Region, replica, node int, sign float64) {
	n := &p.constraints.Nodes[node]
	n.Reserved, n.Used = n.Reserved.Plus(sign, r.Reserved), n.Used.Plus(sign, r.Reserved.Max(r.throughput(replica)))
}

// checkMove returns the constraints that a replica move would violate or fix.
func (p *plan) checkMove(r *Region, from, to int) placement.ChangeEffect {
	placed := r.toPlacementRegion(slices.Index(r.Replicas, from))
	return p.constraints.Check(&placed, placement.MoveReplica(from, to))
}

// checkLeaderTransfer returns the constraints that a leader transfer would violate or fix.
func (p *plan) checkLeaderTransfer(r *Region, to int) placement.ChangeEffect {
	return p.constraints.Check(&placement.Region{Rules: r.Rules, Abilities: r.Abilities, Replicas: r.Replicas}, placement.TransferLeader(to))
}

// isOpenOn reports whether the given node has opened its replica of r.
func (r *Region) isOpenOn(node int) bool {
	return r.Unopened == 0 || r.Unopened&(1<<slices.Index(r.Replicas, node)) == 0
}

// acceptsReplica reports whether a node is live and has no replica of the region.
func (p *plan) acceptsReplica(r *Region, node int) bool {
	return p.cluster.Nodes[node].Live && !slices.Contains(r.Replicas, node)
}

// needsRepair reports whether a region has a replica on a lost node. Such a region doesn't move
// until it is repaired.
func (p *plan) needsRepair(r *Region) bool {
	return slices.ContainsFunc(r.Replicas, func(n int) bool { return !p.cluster.Nodes[n].Live })
}

// inMoveCooldown reports whether a replica may not move yet, because its region changed recently.
// On a node that stays overloaded, only a manual move has the full cooldown. Otherwise nodes that
// are added during a rise of the load would stay empty for hours.
func (p *plan) inMoveCooldown(r *Region, replica int) bool {
	rest := p.limits.MoveRest
	if p.cluster.Nodes[r.Replicas[replica]].Overload != NoOverload && p.now-r.Manual > rest && !p.cluster.FullCooldowns {
		rest /= overloadCooldownDivisor
	}
	return p.now-r.Moved <= rest || replica == 0 && p.now-r.Led <= p.limits.LeadRest
}

// inLeaderCooldown reports whether r's leader changed too recently for another transfer. The
// cooldown doesn't apply if the target node recovered after that change, so that a restarted node
// regains its leaders quickly.
func (p *plan) inLeaderCooldown(r *Region, to int) bool {
	returned := p.cluster.Nodes[to].Returned
	return p.now-r.Led <= p.limits.LeadRest && (returned == 0 || returned < r.Led)
}
