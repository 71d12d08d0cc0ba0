package regionsim

import (
	"slices"
	"time"
)

// acknowledge records an acknowledged write, and checks the leadership that has acknowledged it.
// c.mu is held.
func (g *region) acknowledge(l *leadership, at logPosition) {
	if g.lossAccepted {
		return
	}
	if l.epoch < g.epoch {
		g.c.problem("region %d: node %d acknowledged a write in epoch %d, after one in epoch %d", g.id, l.p.n.id, l.epoch, g.epoch)
	}
	g.checkLeases()
	g.checkLog(l)
	if n := len(g.acknowledged); n > 0 && at.length <= g.acknowledged[n-1].length {
		g.c.problem("region %d: place %d was acknowledged for two writes", g.id, at.length)
	}
	g.acknowledged = append(g.acknowledged, at)
	g.epoch, g.last = l.epoch, time.Now()
}

// checkLog checks that a leader has the acknowledged writes. The first call for a leadership checks
// all of them. Later calls check only the latest one, because the log of a leader only grows.
func (g *region) checkLog(l *leadership) {
	from := max(0, len(g.acknowledged)-1)
	if !l.checked {
		from = 0
	}
	l.checked = true
	if lost := l.r.lacks(g.acknowledged[from:]); lost > 0 {
		g.c.problem("region %d: node %d leads in epoch %d without %d of %d acknowledged writes",
			g.id, l.p.n.id, l.epoch, lost, len(g.acknowledged))
	}
}

// lacks returns how many of the given writes a replica doesn't have.
func (r *replica) lacks(writes []logPosition) int {
	lost := 0
	for _, w := range writes {
		if w.length > len(r.log) || r.log[w.length-1].write != w.write {
			lost++
		}
	}
	return lost
}

// checkDrop checks that a replica which a node has just dropped was not the last one with all
// acknowledged writes. c.mu is held.
func (c *cluster) checkDrop(n *datanode, dropped *replica) {
	i := slices.IndexFunc(c.regions, func(g *region) bool { return g.id == dropped.region })
	if i < 0 || c.regions[i].lossAccepted {
		return
	}
	g := c.regions[i]
	if len(g.acknowledged) > 0 && dropped.lacks(g.acknowledged) == 0 && !slices.ContainsFunc(c.nodes, g.isCompleteOn) {
		c.problem("region %d: node %d has dropped the last replica with all %d acknowledged writes", g.id, n.id, len(g.acknowledged))
	}
}

// isCompleteOn reports whether a disk of a node has all acknowledged writes. c.mu is held.
func (g *region) isCompleteOn(n *datanode) bool {
	return slices.ContainsFunc([]*disk{n.disk, n.unmounted}, func(d *disk) bool {
		return d != nil && d.replicas[g.id] != nil && d.replicas[g.id].lacks(g.acknowledged) == 0
	})
}

// checkLeases checks that at most one node has a lease for the region. c.mu is held.
func (g *region) checkLeases() {
	var holder *datanode
	for _, n := range g.c.nodes {
		p := n.process
		if p == nil || p.led[g.id] == nil {
			continue
		}
		if _, err := p.beginWrite(g.id); err != nil {
			continue
		}
		if holder != nil {
			g.c.problem("region %d: nodes %d and %d have leases at the same time", g.id, holder.id, n.id)
		}
		holder = n
	}
}

// watchLeases checks the leases of all regions until the cluster ends.
func (c *cluster) watchLeases() {
	for c.pause(50 * time.Millisecond) {
		c.mu.Lock()
		for _, g := range c.regions {
			g.checkLeases()
		}
		c.mu.Unlock()
	}
}
