package regionsim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	"github.com/metasrv/metasrv/router"
)

const (
	// rebuildLimit is how long metasrv may take to rebuild the replicas of a silent node.
	rebuildLimit = 4 * time.Minute
	// healLimit is how long the cluster may take to recover after the last fault.
	healLimit = 5 * time.Minute
)

// await waits until wrong returns "" for all regions. It records the problems that remain after
// limit.
func (c *cluster) await(limit time.Duration, what string, wrong func(*region) string) {
	for began := time.Now(); c.ctx.Err() == nil; c.pause(time.Second) {
		late := time.Since(began) > limit
		var doubts []string
		if late {
			doubts = c.reportedNodeProblems()
		}
		c.mu.Lock()
		left := 0
		for _, g := range c.regions {
			if g.lossAccepted {
				continue
			}
			if why := wrong(g); why != "" {
				left++
				if late {
					c.problem("region %d: %s after %s: %s; metasrv has %s", g.id, what, limit, why, c.describe(g))
				}
			}
		}
		if left > 0 && late {
			c.event("metasrv says %q", doubts)
		}
		if left == 0 || late {
			c.event("%s: %s", what, time.Since(began).Round(time.Second))
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
	}
}

// checkRebuilt waits until the replicas on silent nodes are rebuilt on other nodes. Meanwhile the
// current faults stay.
func (c *cluster) checkRebuilt() {
	settings, err := config.Of(c.quorum.View())
	if err != nil {
		panic(err)
	}
	after := time.Duration(settings.GetRepairAfterMs()) * time.Millisecond
	c.mu.Lock()
	halted := c.isFailoverHalted()
	silent, all := 0, 0
	for _, n := range c.nodes {
		if n.removed || n.group != "" {
			continue
		}
		if all++; !n.reachesMetasrv() || n.collectFails {
			silent++
		}
	}
	c.mu.Unlock()
	// The other nodes could not take so many replicas.
	tooMany := silent > 1 && silent*100 > all*int(settings.GetMaxFailedPercent())
	if after == 0 || halted || tooMany {
		return
	}
	c.await(after+rebuildLimit, "not rebuilt", c.overdueRepair)
}

// overdueRepair returns the replica of a region that metasrv should have rebuilt. Its node is
// silent, and the region leader could copy it to a node without a replica. The rules must allow
// that node, unless the region has only one copy left. c.mu is held.
func (c *cluster) overdueRepair(g *region) string {
	record := g.record()
	var leader *datanode
	has, copies := map[uint64]bool{}, 0
	for _, r := range record.GetReplicas() {
		has[r.GetNodeId()] = true
		if n := c.node(r.GetNodeId()); r.GetInSync() && n.reachesMetasrv() {
			copies++
		}
		if r.GetReplicaId() == record.GetLeaderReplicaId() {
			leader = c.node(r.GetNodeId())
		}
	}
	if leader == nil || !leader.canLead(g.id) || g.id == groupLog || time.Since(g.last) > 2*time.Second && c.whyWritable(g) == "" && !errors.Is(g.lastErr, metasrv.ErrTooFewInSync) {
		return ""
	}
	var rules ruleSet
	if copies > 1 {
		rules = readPlan(c.quorum.View()).table(g.table).rules
	}
	spare := c.spare(leader, has, rules)
	if spare == nil {
		return ""
	}
	for id := range has {
		if !c.node(id).reachesMetasrv() {
			return fmt.Sprintf("node %d is silent, and node %d could take its replica", id, spare.id)
		}
	}
	return ""
}

// spare returns a node without a replica of the region that could copy one from the leader.
func (c *cluster) spare(leader *datanode, has map[uint64]bool, rules ruleSet) *datanode {
	for _, n := range c.nodes {
		registered, ok := heartbeat.Registration(c.quorum.View(), metasrv.NodeID(n.id))
		if ok && registered.KeepsLeases && !registered.Draining && !has[n.id] && n.canLead(0) && !c.severed[pair(n.id, leader.id)] && rules.allow(n) {
			return n
		}
	}
	return nil
}

// heal ends all faults. Dead nodes stay dead, so the operator must accept what that costs.
func (c *cluster) heal() {
	c.mu.Lock()
	c.event("all faults are healed")
	clear(c.severed)
	for _, n := range c.nodes {
		n.full, n.onReserve, n.readOnly, n.partitioned, n.collectFails, n.openDelay = false, false, false, false, false, 0
		n.partitionKind = losesAll
	}
	nodes := c.nodes
	c.mu.Unlock()
	f := &fault{cluster: c}
	f.endMaintenance()
	f.removeRules()
	f.lease(leaseSetting{length: heartbeat.DefaultConfig().Lease})
	f.setPercent(100)
	f.repairAfter(repairAfter)
	for _, n := range nodes {
		n.setLinkQuality(linkQuality{})
		n.wake()
		n.start()
		if !n.removed {
			f.undrain(n)
		}
	}
	for _, n := range c.shared.nodes {
		if n.current() != nil {
			f.undrainShared(n)
		}
	}
	// Regions learn new addresses only from cluster version 4 on, and shared stores need version 5.
	if c.hasOldAddress() || len(c.shared.regions) > 0 {
		f.upgrade()
	}
	if c.restored.IsZero() {
		return
	}
	c.pause(2 * simultaneousWindow)
	for began := time.Now(); !f.endQuarantine(true) && time.Since(began) < time.Hour; {
		c.pause(time.Minute)
	}
}

// hasOldAddress reports whether a region leader knows a follower by an address that it has left.
func (c *cluster) hasOldAddress() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		if n.process == nil || n.group != "" {
			continue
		}
		for _, r := range n.disk.replicas {
			for _, f := range r.config.GetReplicas() {
				if to := c.node(f.GetPeer().GetId()); r.leads() && to != n && to.process != nil && f.GetPeer().GetAddr() != to.process.addr {
					return true
				}
			}
		}
	}
	return false
}

// checkHealed waits until each region with a complete replica is written, has all replicas that the
// live nodes can take, and no procedure is running.
func (c *cluster) checkHealed() {
	c.heal()
	c.awaitEndOfProbations()
	c.mu.Lock()
	limit := c.longestLease() + healLimit
	c.mu.Unlock()
	c.await(limit, "not well", c.regionProblem)
}

// regionProblem returns the problem of a region, or "" if it has none. c.mu is held.
func (c *cluster) regionProblem(g *region) string {
	record := g.record()
	switch {
	case router.AwaitsRestore(record):
		return "it has no leader"
	case time.Since(g.last) <= 2*time.Second:
	case c.whyWritable(g) == "" && slices.ContainsFunc(c.nodes, func(n *datanode) bool { return n.dead || n.removed }):
		return "" // its complete replicas are on dead nodes
	default:
		return fmt.Sprintf("it was last written %s ago: %v", time.Since(g.last).Round(time.Second), g.lastErr)
	}
	inSync, live := 0, 0
	for _, r := range record.GetReplicas() {
		if r.GetInSync() {
			inSync++
		}
	}
	for _, n := range c.nodes {
		if n.reachesMetasrv() && (n.group != "") == (g.id == groupLog) {
			live++
		}
	}
	view, wanted := c.quorum.View(), live
	if g.id != groupLog {
		route, err := router.Route(view, metasrv.TableID(g.table))
		if err != nil {
			return err.Error()
		}
		wanted = int(router.ReplicationFactor(route))
	}
	// A restore keeps the replicas of a move that was under way.
	if inSync < min(wanted, live) || len(record.GetReplicas()) > wanted && c.restored.IsZero() && g.id != groupLog {
		return fmt.Sprintf("%d of its %d replicas are in sync, of %d that are wanted", inSync, len(record.GetReplicas()), wanted)
	}
	if id := procedure.OfRegion(view, metasrv.RegionID(g.id)); id != 0 {
		return fmt.Sprintf("procedure %d is still at work", id)
	}
	return g.leftover()
}
