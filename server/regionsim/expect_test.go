package regionsim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// slack is how much longer than a lease a region may have no writer after the last fault.
const slack = 5 * time.Second

// simultaneousWindow is the longest time between failures of nodes that count as simultaneous.
const simultaneousWindow = 10 * time.Second

// leaseSetting is a length of leases, and the time at which it was set.
type leaseSetting struct {
	length time.Duration
	since  time.Time
	// mistyped is set for a wrong length that is corrected within seconds.
	mistyped bool
}

// noteLease records the length of leases in a restored state.
func (c *cluster) noteLease() {
	settings, err := config.Of(c.quorum.View())
	if err != nil {
		panic(err)
	}
	length := cmp.Or(time.Duration(settings.GetLeaseMs())*time.Millisecond, heartbeat.DefaultConfig().Lease)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases = append(c.leases, leaseSetting{length: length, since: time.Now()})
}

// longestLease returns how long metasrv may wait for the end of a lease. A lease keeps its length
// when the setting changes.
//
// A mistyped length must stop counting soon after it is corrected, when all nodes have replaced
// their leases. If another metasrv leader takes over before that, it can't know which leases were
// replaced, so the length still counts.
//
// If leases are shortened shortly before metasrv loses its leader, the next metasrv leader still
// waits for the end of the longer leases. The state has their length until then.
func (c *cluster) longestLease() time.Duration {
	return max(c.longestSetLease(), heartbeat.LeaseWithMargin(c.extendedLease()))
}

// longestSetLease is like longestLease, but ignores an extended lease, as an operator would.
// Both need c.mu.
func (c *cluster) longestSetLease() time.Duration {
	settings, err := config.Of(c.quorum.View())
	if err != nil {
		panic(err)
	}
	longest := time.Duration(0)
	named := heartbeat.LeaseWithMargin(time.Duration(settings.GetLongestLeaseMs()) * time.Millisecond)
	if named == 0 || named > c.countdownFrom {
		c.countdownFrom = named
	}
	if time.Since(c.quorum.heardFrom()) < c.countdownFrom {
		longest = named
	}
	for i, l := range c.leases {
		held := heartbeat.LeaseWithMargin(l.length)
		replaced := l.mistyped && settings.GetLongestLeaseMs() == 0
		if i == len(c.leases)-1 || !replaced && time.Since(c.leases[i+1].since) < held {
			longest = max(longest, held)
		}
	}
	return longest
}

// checkWritten waits until each writable region is written. It records the regions that are not
// written in time after the last fault.
func (c *cluster) checkWritten() {
	c.mu.Lock()
	ended := time.Now()
	limit := c.longestLease() + slack
	for _, n := range c.nodes { // an extended lease may just have been shortened
		if c.extendedLease() > 0 && time.Until(n.leased) <= config.MaxExtendedLease(config.MaxLease) {
			limit = max(limit, time.Until(n.leased)+slack)
		}
	}
	wanted := map[*region]string{}
	for _, g := range c.regions {
		// A writer that can't write is replaced later than a region leader. checkHealed covers
		// that.
		if why := c.whyWritable(g); why != "" && !g.lossAccepted && g.id != groupLog {
			wanted[g] = why
		}
	}
	c.event("the last fault is over: %d of %d regions must be written within %s", len(wanted), len(c.regions), limit)
	c.mu.Unlock()
	c.pause(limit)
	said := c.reportedRegionProblems()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.regions {
		if why, is := wanted[g]; is && !g.lossAccepted && time.Since(g.last) > 2*time.Second {
			c.problem("region %d is not written %s after the last fault, for %s, although %s: %v; metasrv says %q, and has %s",
				g.id, time.Since(ended), time.Since(g.last).Round(time.Millisecond), why, g.lastErr, said[g.id], c.describe(g))
		}
	}
}

// reportedRegionProblems returns the problems that metasrv reports for regions, by region id.
func (c *cluster) reportedRegionProblems() map[uint64]string {
	ctx, cancel := context.WithTimeout(c.ctx, time.Second)
	defer cancel()
	said := map[uint64]string{}
	resp, err := c.operator.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	for _, r := range resp.GetRegions() {
		said[r.GetRegionId()] = r.GetProblem()
	}
	if err != nil {
		c.note("regions can't be listed: %v", err)
	}
	return said
}

// reportedNodeProblems returns the problems that metasrv reports for nodes, and the procedures that
// wait.
func (c *cluster) reportedNodeProblems() (found []string) {
	ctx, cancel := context.WithTimeout(c.ctx, time.Second)
	defer cancel()
	nodes, err := c.operator.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{})
	if err != nil {
		return []string{err.Error()}
	}
	for _, n := range nodes.GetNodes() {
		if n.GetProblem() != "" {
			found = append(found, fmt.Sprintf("node %d: %s", n.GetPeer().GetId(), n.GetProblem()))
		}
	}
	procedures, err := c.operator.Cluster().ListProcedures(ctx, &metasrvpb.ListProceduresRequest{})
	if err != nil {
		return append(found, err.Error())
	}
	groups, _ := c.operator.Cluster().ListGroups(ctx, &metasrvpb.ListGroupsRequest{})
	found = append(found, fmt.Sprint(groups.GetGroups()), c.restoreReport())
	for _, p := range procedures.GetProcedures() {
		found = append(found, fmt.Sprintf("%s waits for %s", p.GetKind(), p.GetWaitingFor()))
	}
	return found
}

// whyWritable names a node that could lead a region, so that the region should be writable. The
// node's replica must have been in sync since the last leader took over, and must not be known to
// have lost writes. The result is "" if there is no such node, or if metasrv must not change the
// region. c.mu is held.
func (c *cluster) whyWritable(g *region) string {
	record := g.record()
	halted := c.isFailoverHalted()
	if !g.meetsMinInSync() {
		return ""
	}
	for _, r := range record.GetReplicas() {
		if !r.GetInSync() && !g.eligible[r.GetReplicaId()] || halted && r.GetReplicaId() != record.GetLeaderReplicaId() {
			continue
		}
		if n := c.node(r.GetNodeId()); n.canLead(g.id) && g.isComplete(r) && len(n.disk.replicas[g.id].log) >= n.disk.replicas[g.id].reached {
			return fmt.Sprintf("node %d is able to lead, and has all %d acknowledged writes", n.id, len(g.acknowledged))
		}
	}
	return ""
}

// isFailoverHalted reports whether metasrv must give no region to another node. Either an operator
// has paused failover, or too many nodes have fallen silent together and are still silent. For a
// new metasrv leader, all nodes that were silent when it took over fell silent at that moment. c.mu
// is held.
func (c *cluster) isFailoverHalted() bool {
	settings, err := config.Of(c.quorum.View())
	if err != nil {
		panic(err)
	}
	live, led := 0, c.quorum.heardFrom()
	var silent []time.Time
	for _, n := range c.nodes {
		switch {
		case n.removed:
		case !n.reachesMetasrv() || time.Since(n.lastReport) > 2*time.Second:
			since := n.lastReport
			if since.Before(led) {
				since = led
			}
			silent = append(silent, since)
		default:
			live++
		}
	}
	for _, n := range c.shared.nodes {
		if !n.silentSince.IsZero() {
			silent = append(silent, slices.MaxFunc([]time.Time{n.silentSince, led}, time.Time.Compare))
		}
	}
	for _, first := range silent {
		fell := 0
		for _, at := range silent {
			if !at.Before(first) && at.Sub(first) <= simultaneousWindow {
				fell++
			}
		}
		if fell > 1 && fell*100 > (live+fell)*int(settings.GetMaxFailedPercent()) {
			return true
		}
	}
	return settings.GetMaintenance() != nil || machine.QuarantineRecord(c.quorum.View()) != nil
}

// describe returns the state of a region in metasrv and on its nodes, as a text.
func (c *cluster) describe(g *region) string {
	record := g.record()
	text := fmt.Sprintf("epoch %d, configuration %d, demoting %t", record.GetLeaderEpoch(), record.GetConfVersion(), record.GetDemoting())
	replicas := slices.SortedFunc(slices.Values(record.GetReplicas()), func(a, b *storagepb.ReplicaRecord) int { return int(a.GetNodeId()) - int(b.GetNodeId()) })
	for _, r := range replicas {
		n := c.node(r.GetNodeId())
		text += fmt.Sprintf("; replica %d on node %d (leader %t, in sync %t, complete %t, able %t",
			r.GetReplicaId(), n.id, r.GetReplicaId() == record.GetLeaderReplicaId(), r.GetInSync(), g.isComplete(r), n.canLead(g.id))
		if have := n.disk.replicas[g.id]; have != nil {
			text += fmt.Sprintf("; there: replica %d, %s, %d/%d", have.id, have.role, have.epoch, have.conf)
		}
		text += ")"
	}
	return text
}
