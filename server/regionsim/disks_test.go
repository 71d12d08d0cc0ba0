package regionsim

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// record returns the region's record in the state of metasrv.
func (g *region) record() *storagepb.RegionRecord {
	table, err := router.Get(g.c.quorum.View(), metasrv.TableID(g.table))
	if err != nil {
		panic(err)
	}
	for _, r := range table.Route.GetRegions() {
		if r.GetRegionId() == g.id {
			return r
		}
	}
	panic(fmt.Sprintf("table %d has no region %d", g.table, g.id))
}

// isComplete reports whether the disk of a node has a replica with all acknowledged writes. c.mu is
// held.
func (g *region) isComplete(r *storagepb.ReplicaRecord) bool {
	n := g.c.node(r.GetNodeId())
	have := n.disk.replicas[g.id]
	return !n.removed && have != nil && have.id == r.GetReplicaId() && have.lacks(g.acknowledged) == 0
}

// relies reports whether a region depends on the disk of a node. Then the disk has the only replica
// that is complete, in sync and able to lead. c.mu is held.
func (g *region) relies(n *datanode) bool {
	has, others := false, false
	for _, r := range g.record().GetReplicas() {
		switch {
		case !r.GetInSync() || !g.isComplete(r):
		case r.GetNodeId() == n.id:
			has = true
		default:
			others = others || g.c.node(r.GetNodeId()).isAble(g.id)
		}
	}
	return has && !others
}

// isAble reports whether a node could lead its replica of a region. c.mu is held.
func (n *datanode) isAble(region uint64) bool {
	return n.isHeard() && !n.mute && !n.full && !n.readOnly && n.process.isOpen(region)
}

// isHeard reports whether metasrv can hear a node. c.mu is held.
func (n *datanode) isHeard() bool { return n.process != nil && n.asleep == nil && !n.deaf }

// isNeeded reports whether any region would lose writes without the disk of a node. c.mu is held.
func (c *cluster) isNeeded(n *datanode) bool {
	for _, g := range c.regions {
		if !g.givenUp && g.relies(n) {
			return true
		}
	}
	return false
}

// swap restarts a node with another disk. It returns false if a region depends on the present disk.
func (f *fault) swap(n *datanode, to *disk, what string) bool {
	f.mu.Lock()
	needed := f.isNeeded(n)
	f.mu.Unlock()
	if needed {
		return false
	}
	n.kill()
	defer n.start()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isNeeded(n) { // this may have changed in the meantime
		f.event("node %d is restarted", n.id)
		return false
	}
	f.event("node %d starts on %s", n.id, what)
	n.disk = to
	return true
}

// emptyDisk returns a new, empty disk.
func (f *fault) emptyDisk() *disk {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disks++
	return newDisk(fmt.Sprintf("new-disk-%d", f.disks))
}

// emptyOnce starts a datanode on an empty folder, and later on its own disk again.
func (f *fault) emptyOnce() {
	n, done := f.take()
	if n == nil {
		return
	}
	defer done()
	empty := f.emptyDisk()
	n.kill()
	f.mu.Lock()
	own := n.disk
	n.disk = empty
	f.event("node %d starts on an empty folder", n.id)
	f.mu.Unlock()
	n.start()
	f.pause(f.lasts % (20 * time.Second))
	// The empty disk may have got the only complete copy of some region in the meantime.
	for began := time.Now(); !f.swap(n, own, "its own disk again"); f.pause(time.Second) {
		if time.Since(began) > time.Minute {
			f.giveUp(n)
		}
	}
}

// giveUp ends the checks of the regions that depend on the disk of a node. The disk is then removed
// although they need it.
func (f *fault) giveUp(n *datanode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, g := range f.regions {
		if !g.givenUp && g.relies(n) {
			f.event("region %d is given up", g.id)
			g.givenUp = true
		}
	}
}

// calm is how long no other fault happens after a disk has lost writes. A second fault during the
// first heartbeats could lose the writes for good.
const calm = 20 * time.Second

// lostDisk replaces the disk of a datanode with an empty one, if no region depends on the disk.
func (f *fault) lostDisk() {
	n, done := f.take()
	if n == nil {
		return
	}
	defer done()
	if f.swap(n, f.emptyDisk(), "a new disk, the old one is lost") {
		f.pause(calm)
	}
}

// oldDisk sets the disk of a datanode back to an earlier copy, if no region depends on the disk.
func (f *fault) oldDisk() {
	n, done := f.take()
	if n == nil {
		return
	}
	defer done()
	f.mu.Lock()
	old := n.disk.copied()
	f.mu.Unlock()
	f.pause(5*time.Second + f.lasts)
	if f.swap(n, old, "an old copy of its disk") {
		f.pause(calm)
	}
}
