package regionsim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// record returns the region's record in the state of metasrv, or nil if the state lacks it.
func (g *region) record() *storagepb.RegionRecord {
	if g.id == groupLog {
		return g.c.groupRecord()
	}
	table, err := router.GetWithoutColumns(g.c.quorum.View(), metasrv.TableID(g.table))
	if errors.Is(err, metasrv.ErrTableNotFound) {
		return nil
	}
	if err != nil {
		panic(err)
	}
	for _, r := range table.Route.GetRegions() {
		if r.GetRegionId() == g.id {
			return r
		}
	}
	return nil
}

// isComplete reports whether the disk of a node has a replica with all acknowledged writes. c.mu is
// held.
func (g *region) isComplete(r *storagepb.ReplicaRecord) bool {
	n := g.c.node(r.GetNodeId())
	have := n.disk.replicas[g.id]
	return !n.removed && have != nil && have.id == r.GetReplicaId() && have.lacks(g.acknowledged) == 0
}

// dependsOn reports whether a region depends on the disk of a node. Then the disk has the only
// replica that is complete, in sync and able to lead. c.mu is held.
func (g *region) dependsOn(n *datanode) bool {
	record := g.record()
	if router.AwaitsRestore(record) {
		return g.isCompleteOn(n) // nobody knows yet which replicas are in sync
	}
	has, others := false, false
	for _, r := range record.GetReplicas() {
		switch {
		case !r.GetInSync() || !g.isComplete(r):
		case r.GetNodeId() == n.id:
			has = true
		default:
			others = others || g.c.node(r.GetNodeId()).canLead(g.id)
		}
	}
	return has && !others
}

// canLead reports whether a node could lead its replica of a region. c.mu is held.
func (n *datanode) canLead(region uint64) bool {
	return n.reachesMetasrv() && !n.collectFails && !n.full && !n.onReserve && !n.readOnly && n.fault == "" &&
		n.process.isOpen(region) && n.process.damageOf(region) == nil
}

// reachesMetasrv reports whether metasrv can hear a node. c.mu is held.
func (n *datanode) reachesMetasrv() bool {
	return n.process != nil && n.asleep == nil && !n.partitioned
}

// isNeeded reports whether any region would lose writes without the disk of a node. c.mu is held.
func (c *cluster) isNeeded(n *datanode) bool {
	for _, g := range c.regions {
		if !g.lossAccepted && g.dependsOn(n) {
			return true
		}
	}
	return n.awaitsRole()
}

// swapDisk restarts a node with another disk. It returns false if a region depends on the current
// disk.
func (f *fault) swapDisk(n *datanode, to *disk, what string) bool {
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
	n.disk, n.unmounted = to, nil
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
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	defer done()
	n.kill()
	f.startUnmounted(n, f.duration%(20*time.Second))
}

// startUnmounted starts a stopped datanode on an empty folder, and after a pause on its own disk.
// Before cluster version 4, that can lock a replica out. So the node then starts on its own disk.
func (f *fault) startUnmounted(n *datanode, pause time.Duration) {
	if f.quorum.View().ClusterVersion() < 4 {
		n.start()
		return
	}
	empty := f.emptyDisk()
	f.mu.Lock()
	own := n.disk
	n.disk, n.unmounted = empty, own
	f.event("node %d starts on an empty folder", n.id)
	f.mu.Unlock()
	n.start()
	f.pause(pause)
	// The empty disk may have got the only complete copy of some region in the meantime.
	for began := time.Now(); !f.swapDisk(n, own, "its own disk again"); f.pause(time.Second) {
		if time.Since(began) > time.Minute {
			f.acceptDiskLoss(n)
		}
	}
}

// acceptDiskLoss ends the checks of the regions that depend on the disk of a node. The disk is then
// removed although they need it.
func (f *fault) acceptDiskLoss(n *datanode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, g := range f.regions {
		if !g.lossAccepted && g.dependsOn(n) {
			f.event("region %d is given up", g.id)
			g.lossAccepted = true
		}
	}
}

// quietPeriod is how long no other fault happens after a disk has lost writes. A second fault
// during the first heartbeats could lose the writes for good.
const quietPeriod = 20 * time.Second

// lostDisk replaces the disk of a datanode with an empty one, if no region depends on the disk.
func (f *fault) lostDisk() {
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	defer done()
	if f.swapDisk(n, f.emptyDisk(), "a new disk, the old one is lost") {
		f.pause(quietPeriod)
	}
}

// oldDisk sets the disk of a datanode back to an earlier copy, if no region depends on the disk.
func (f *fault) oldDisk() {
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	defer done()
	f.mu.Lock()
	old := n.disk.clone()
	f.mu.Unlock()
	f.pause(5*time.Second + f.duration)
	f.mu.Lock()
	old.recordProgress(n.disk)
	f.mu.Unlock()
	if f.swapDisk(n, old, "an old copy of its disk") {
		f.pause(quietPeriod)
	}
}

// recordProgress records in an old copy of a disk how long the logs on the current disk are. c.mu
// is held.
func (d *disk) recordProgress(current *disk) {
	d.incarnation = current.incarnation // or a restore in between would keep the node from starting
	for region, r := range d.replicas {
		if later := current.replicas[region]; later != nil {
			r.reached = max(len(later.log), later.reached)
		}
	}
}

// powerCut kills all nodes of a region within a few seconds. Each of them then stays dead, or
// starts at its own time: on its disk, first on an empty folder, or on an old copy of its disk.
func (f *fault) powerCut() {
	g := f.region()
	f.mu.Lock()
	var nodes []*datanode
	old := map[*datanode]*disk{}
	for _, r := range g.record().GetReplicas() {
		if n := f.node(r.GetNodeId()); running(n) {
			nodes, n.busy, old[n] = append(nodes, n), true, n.disk.clone()
		}
	}
	f.mu.Unlock()
	f.pause(5 * time.Second)
	var restarts sync.WaitGroup
	defer restarts.Wait()
	for _, n := range nodes {
		gap, down := f.upTo(4*time.Second), f.upTo([]time.Duration{time.Second, 30 * time.Second}[f.random.IntN(2)])
		unmounted, how := f.upTo(30*time.Second), f.random.IntN(5)
		restarts.Go(func() {
			f.pause(gap)
			f.note("node %d loses power", n.id)
			n.kill()
			if how == 0 {
				f.keepDead(n)
				return
			}
			f.pause(down)
			switch how {
			case 1, 2:
				f.startUnmounted(n, unmounted)
			case 3:
				f.setBack(n, old[n])
			}
			f.note("node %d runs again", n.id)
			n.start()
			n.change(func() { n.busy = false })
		})
	}
}

// dieInFailover stops the leader of a region, and its followers before they can take over. The
// leader comes back, maybe without its disk at first. The followers may stay dead.
func (f *fault) dieInFailover() {
	g := f.region()
	var restarts sync.WaitGroup
	defer restarts.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	record := g.record()
	for _, r := range record.GetReplicas() {
		n, leads := f.node(r.GetNodeId()), r.GetReplicaId() == record.GetLeaderReplicaId()
		if !running(n) {
			continue
		}
		n.busy = true
		gap, away, worse := f.upTo(lease), f.upTo(30*time.Second), f.random.IntN(3) > 0
		restarts.Go(func() {
			if !leads {
				f.pause(gap)
			}
			f.note("node %d is killed in a failover", n.id)
			n.kill()
			switch {
			case worse && leads:
				f.startUnmounted(n, away)
			case worse:
				f.keepDead(n)
				return
			default:
				f.pause(away)
			}
			n.start()
			n.change(func() { n.busy = false })
		})
	}
}

// setBack puts a stopped node on an old copy of its disk, if the writes that the copy lacks can be
// saved. Another in-sync replica must have them, and the metasrv leader must have heard that the
// node had more than the copy.
func (f *fault) setBack(n *datanode, old *disk) {
	ctx, cancel := context.WithTimeout(f.ctx, time.Second)
	defer cancel()
	heardFrom := f.quorum.heardFrom()
	resp, err := f.operator.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	heard := map[uint64]int{}
	for _, region := range resp.GetRegions() {
		for _, r := range region.GetReplicas() {
			if r.GetPeer().GetId() == n.id {
				heard[region.GetRegionId()] = int(r.GetStat().GetApproximateRows())
			}
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil || heardFrom != f.quorum.heardFrom() || slices.ContainsFunc(f.regions, func(g *region) bool {
		copied := old.replicas[g.id]
		if n.disk.replicas[g.id] == nil || copied != nil && copied.lacks(g.acknowledged) == 0 {
			return false
		}
		elsewhere := slices.ContainsFunc(g.record().GetReplicas(), func(r *storagepb.ReplicaRecord) bool {
			return r.GetNodeId() != n.id && r.GetInSync() && g.isComplete(r)
		})
		return !elsewhere || copied != nil && heard[g.id] <= len(copied.log)
	}) {
		return
	}
	f.event("node %d gets an old copy of its disk", n.id)
	old.recordProgress(n.disk)
	n.disk = old
}

// storedLogLength returns the watermark of a replica in the state, or 0.
func (c *cluster) storedLogLength(r *storagepb.ReplicaRecord) int {
	value, _ := c.quorum.View().Get(state.IDKey("watermarks/", r.GetNodeId()))
	record := &storagepb.WatermarksRecord{}
	if err := state.Decode(value, record); err != nil {
		panic(err)
	}
	for _, w := range record.Replicas {
		if w.ReplicaId == r.GetReplicaId() {
			return int(w.LogSequence)
		}
	}
	return 0
}

// forgetSetBacks stops checking the regions with an in-sync replica that was set back and has not
// caught up, unless the state shows that to the next metasrv leader. c.mu is held.
func (c *cluster) forgetSetBacks(keepsState bool) {
	for _, g := range c.regions {
		for _, r := range g.record().GetReplicas() {
			have := c.node(r.GetNodeId()).disk.replicas[g.id]
			if !r.GetInSync() || have == nil || len(have.log) >= have.reached || g.lossAccepted {
				continue
			}
			if !keepsState || len(have.log) >= c.storedLogLength(r) {
				c.event("region %d is given up, because the next metasrv leader can't know of the old disk", g.id)
				g.lossAccepted = true
			}
		}
	}
}
