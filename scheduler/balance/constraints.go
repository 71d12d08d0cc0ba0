package balance

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// constraints returns the nodes and the rules in the form of package placement.
func (c *Cluster) constraints() *placement.Cluster {
	nodes := make([]placement.Node, len(c.Nodes))
	for i, n := range c.Nodes {
		nodes[i] = placement.Node{Labels: n.Labels, Available: n.Live, Disk: n.DiskMB, DiskUsed: n.DiskUsedMB, Capacity: n.Throughput}
	}
	return placement.New(nodes, c.Rules)
}

// placed returns a region in the form of package placement, with the load of one of its replicas.
func (r *Region) placed(replica int) placement.Region {
	now := r.History.Present()
	return placement.Region{
		Rules: r.Rules, Replicas: r.Replicas, Size: r.MB, Reserved: r.Reserved,
		Load: placement.Throughput{RCUs: float64(now.Read) * r.ReadShare(replica), WCUs: float64(now.Write)},
	}
}

// book adds the throughput of a replica to a node. With the sign -1 it takes it away.
func (p *plan) book(r *Region, replica, node int, sign float64) {
	n, placed := &p.places.Nodes[node], r.placed(replica)
	n.Reserved, n.Used = n.Reserved.Plus(sign, r.Reserved), n.Used.Plus(sign, r.Reserved.Max(placed.Load))
}

// checkMove says what it means if the replica on from moves to a node.
func (p *plan) checkMove(r *Region, from, to int) placement.Verdict {
	placed := r.placed(slices.Index(r.Replicas, from))
	return p.places.Check(&placed, placement.Move(from, to))
}

// checkLead says what it means if a follower leads.
func (p *plan) checkLead(r *Region, to int) placement.Verdict {
	return p.places.Check(&placement.Region{Rules: r.Rules, Replicas: r.Replicas}, placement.Lead(to))
}

// opened reports whether a node has opened its replica of a region.
func (r *Region) opened(node int) bool {
	return r.Unopened == 0 || r.Unopened&(1<<slices.Index(r.Replicas, node)) == 0
}

// takes reports whether a node may get a replica of a region at all.
func (p *plan) takes(r *Region, node int) bool {
	return p.cluster.Nodes[node].Live && !slices.Contains(r.Replicas, node)
}

// waits reports whether a region has a replica on a lost node. It waits until it is repaired.
func (p *plan) waits(r *Region) bool {
	return slices.ContainsFunc(r.Replicas, func(n int) bool { return !p.cluster.Nodes[n].Live })
}

// moveRests reports whether a replica of a region has to stay where it is.
func (p *plan) moveRests(r *Region, replica int) bool {
	return p.now-r.Moved <= p.limits.MoveRest || replica == 0 && p.now-r.Led <= p.limits.LeadRest
}

// leadRests reports whether a follower has to wait before it leads. A node that has returned since
// the last change needn't wait, because it has lost its leaders by no decision.
func (p *plan) leadRests(r *Region, to int) bool {
	returned := p.cluster.Nodes[to].Returned
	return p.now-r.Led <= p.limits.LeadRest && (returned == 0 || returned < r.Led)
}
