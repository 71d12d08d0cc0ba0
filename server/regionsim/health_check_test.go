package regionsim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/procedure"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// maxOutOfSync is how long a replica may be out of sync before metasrv must report it.
	maxOutOfSync = time.Minute
	// maxUnreported is the number of successive checks, one a second, in which a problem may go
	// unreported. A client needs that long to notice that a region is writable again.
	maxUnreported = int(writeTimeout/time.Second) + 1
)

// watchSets follows the in-sync sets and the nodes until the cluster ends.
func (c *cluster) watchSets() {
	for c.pause(100 * time.Millisecond) {
		leader, _ := c.leader()
		c.mu.Lock()
		if c.cutOff == leader.record.GetGrpcAddr() {
			c.unreached = time.Now()
		}
		for _, n := range c.nodes {
			if !n.canLead(0) || len(n.process.opens) > 0 {
				n.disturbed = time.Now()
			} else {
				n.undisturbed = time.Now()
			}
		}
		for _, g := range c.regions {
			g.followSet()
			if c.isRetained(g.table) {
				g.retained = time.Now()
			}
		}
		c.mu.Unlock()
	}
}

// followSet updates eligible and outOfSyncSince. c.mu is held.
func (g *region) followSet() {
	record := g.record()
	if g.eligible == nil || g.led >= record.GetLeaderEpoch() {
		g.eligible = map[uint64]bool{}
	}
	behind := map[uint64]time.Time{}
	moving := procedure.OfRegion(g.c.quorum.View(), metasrv.RegionID(g.id)) != 0
	for _, r := range record.GetReplicas() {
		switch id := r.GetReplicaId(); {
		case r.GetInSync():
			g.eligible[id] = true
		case r.GetLearner() && moving:
		case g.outOfSyncSince[id].IsZero():
			behind[id] = time.Now()
		default:
			behind[id] = g.outOfSyncSince[id]
		}
	}
	g.outOfSyncSince = behind
}

// expectedProblem returns why the health status must name a region, or "". c.mu is held.
func (g *region) expectedProblem(lease time.Duration) string {
	limit := 2 * lease
	if g.c.hadServingFault() {
		limit = max(limit, maxUnnamed-time.Duration(maxUnreported)*time.Second)
	}
	if idle := min(time.Since(g.last), time.Since(g.retained)); idle > limit && !g.leaderFailedWithin(lease) {
		return fmt.Sprintf("it has not been written for %s (%v)", idle.Round(time.Second), g.lastErr)
	}
	for id, since := range g.outOfSyncSince {
		if time.Since(since) > maxOutOfSync {
			return fmt.Sprintf("replica %d has been out of sync for %s", id, time.Since(since).Round(time.Second))
		}
	}
	return ""
}

// leaderFailedWithin reports whether the region leader's node has a fault that began in the given
// time. metasrv needs that time to notice, even if the previous leader has failed too. c.mu is
// held.
func (g *region) leaderFailedWithin(d time.Duration) bool {
	leader := uint64(observed.LeaderNode(g.record()))
	return slices.ContainsFunc(g.c.nodes, func(n *datanode) bool {
		return n.id == leader && n.disturbed.After(n.undisturbed) && time.Since(n.undisturbed) < d
	})
}

// isReported reports whether a node has listed a replica of the region for some time. c.mu is held.
func (g *region) isReported() bool {
	return slices.ContainsFunc(g.c.nodes, func(n *datanode) bool {
		return n.disk.replicas[g.id] != nil && time.Since(n.disturbed) > simultaneousWindow
	})
}

// watchHealth checks that the health status is accurate, until the cluster ends. A new metasrv
// leader gets two leases to find out.
func (c *cluster) watchHealth() {
	for c.pause(time.Second) {
		c.mu.Lock()
		lease := c.longestLease()
		troubled := map[*region]bool{}
		for _, g := range c.regions {
			if troubled[g] = !g.lossAccepted && g.expectedProblem(lease) != ""; !troubled[g] {
				delete(troubled, g)
				g.unreported = 0
			}
		}
		c.mu.Unlock()
		if len(troubled) == 0 || time.Since(c.quorum.heardFrom()) < 2*lease {
			continue
		}
		healthStatus, named, ok := c.health()
		c.mu.Lock()
		for g := range troubled {
			// A table that the state lacks has no regions to list. metasrv knows of it only while
			// it hears of a replica.
			lacked := g.record() == nil
			if !ok || g.expectedProblem(lease) == "" || lacked && !g.isReported() || healthStatus.State != health.Healthy && (lacked || named[g.id]) {
				g.unreported = 0
			} else if g.unreported++; g.unreported == maxUnreported+1 {
				c.problem("region %d: the cluster is %s, and the region is listed: %t, although %s; metasrv has %s",
					g.id, healthStatus.State, named[g.id], g.expectedProblem(lease), c.describe(g))
			}
		}
		c.mu.Unlock()
	}
}

// health returns the health status of metactl status, and the regions that are listed with a
// problem. It returns false if no metasrv leader responds.
func (c *cluster) health() (healthStatus health.Status, named map[uint64]bool, ok bool) {
	ctx, cancel := context.WithTimeout(c.ctx, 500*time.Millisecond)
	defer cancel()
	api := c.operator.Cluster()
	status, err := api.Status(ctx, &metasrvpb.StatusRequest{})
	if err != nil || !status.GetLeaderReady() {
		return healthStatus, nil, false
	}
	stats, err := api.Stats(ctx, &metasrvpb.StatsRequest{})
	if err != nil {
		return healthStatus, nil, false
	}
	list, err := api.ListRegions(ctx, &metasrvpb.ListRegionsRequest{OnlyProblems: true})
	named = map[uint64]bool{groupLog: len(status.GetGroupProblems()) > 0}
	for _, r := range list.GetRegions() {
		named[r.GetRegionId()] = true
	}
	return health.Evaluate(health.Cluster{Leader: status, Stats: stats}), named, err == nil
}
