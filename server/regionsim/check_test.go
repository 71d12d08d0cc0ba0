package regionsim

import (
	"slices"
	"time"
)

// leadership is the time in which a process leads a region in one epoch.
type leadership struct {
	p     *process
	epoch uint64
}

// attempt is a write that its leader has stored.
type attempt struct {
	leadership
	at       logPosition
	storedAt time.Time
	// latestEpoch is the latest epoch with an acknowledged write at that time, and lacked is the
	// number of acknowledged writes that the leader didn't have.
	latestEpoch uint64
	lacked      int
}

// beginAttempt describes the last write of r. The log of a leader only grows, so it is compared
// with all acknowledged writes only once. c.mu is held.
func (g *region) beginAttempt(l leadership, r *replica) attempt {
	from := 0
	if g.checked == l {
		from = max(0, len(g.acknowledged)-1)
	}
	return attempt{l, logPosition{len(r.log), g.writes}, time.Now(), g.epoch, r.lacks(g.acknowledged[from:])}
}

// acknowledge records an acknowledged write, and checks its leader. A replaced leader may still
// acknowledge a write that it has stored before. c.mu is held.
func (g *region) acknowledge(w attempt) {
	g.c.deletionsOf(g.table).storedAt[row{g.id, w.at.write, g.hostOf(w.at.write)}] = w.storedAt
	if g.checkNotReplaced(w.at); g.lossAccepted {
		return
	}
	if w.epoch < w.latestEpoch {
		g.c.problem("region %d: node %d began and acknowledged a write in epoch %d, after one in epoch %d", g.id, w.p.n.id, w.epoch, w.latestEpoch)
	}
	if w.lacked > 0 {
		g.c.problem("region %d: node %d leads in epoch %d without %d of %d acknowledged writes", g.id, w.p.n.id, w.epoch, w.lacked, len(g.acknowledged))
	}
	g.checkLeases()
	g.checkCopies(w)
	i, taken := slices.BinarySearchFunc(g.acknowledged, w.at.length, func(p logPosition, length int) int { return p.length - length })
	if taken {
		g.c.problem("region %d: place %d was acknowledged for two writes", g.id, w.at.length)
	}
	g.acknowledged, g.longestGap = slices.Insert(g.acknowledged, i, w.at), max(g.longestGap, time.Since(g.last))
	g.epoch, g.last, g.checked = max(g.epoch, w.epoch), time.Now(), w.leadership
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
		if !n.process.hasLease(g.id) {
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
