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
)

const (
	// behindLimit is how long a replica may be out of sync before metasrv must name that.
	behindLimit = time.Minute
	// unnamedLimit is the number of successive checks, one a second, in which a problem may be
	// unnamed. A client needs that long to notice that a region is writable again.
	unnamedLimit = int(writeTimeout/time.Second) + 1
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
			if !n.isAble(0) || len(n.process.opens) > 0 {
				n.disturbed = time.Now()
			}
		}
		for _, g := range c.regions {
			g.followSet()
		}
		c.mu.Unlock()
	}
}

// followSet updates vouched and behind. c.mu is held.
func (g *region) followSet() {
	record := g.record()
	if g.vouched == nil || g.led >= record.GetLeaderEpoch() {
		g.vouched = map[uint64]bool{}
	}
	behind := map[uint64]time.Time{}
	moving := procedure.OfRegion(g.c.quorum.View(), metasrv.RegionID(g.id)) != 0
	for _, r := range record.GetReplicas() {
		switch id := r.GetReplicaId(); {
		case r.GetInSync():
			g.vouched[id] = true
		case r.GetLearner() && moving:
		case g.behind[id].IsZero():
			behind[id] = time.Now()
		default:
			behind[id] = g.behind[id]
		}
	}
	g.behind = behind
}

// trouble returns why the health status must name a region, or "". c.mu is held.
func (g *region) trouble(lease time.Duration) string {
	if idle := time.Since(g.last); idle > 2*lease {
		return fmt.Sprintf("it has not been written for %s (%v)", idle.Round(time.Second), g.why)
	}
	for id, since := range g.behind {
		if time.Since(since) > behindLimit {
			return fmt.Sprintf("replica %d has been out of sync for %s", id, time.Since(since).Round(time.Second))
		}
	}
	return ""
}

// isReported reports whether a node has listed a replica of the region for some time. c.mu is held.
func (g *region) isReported() bool {
	return slices.ContainsFunc(g.c.nodes, func(n *datanode) bool { return n.disk.replicas[g.id] != nil && time.Since(n.disturbed) > together })
}

// watchHealth checks that the health status is true, until the cluster ends. A new metasrv leader
// gets two leases to find out.
func (c *cluster) watchHealth() {
	for c.pause(time.Second) {
		c.mu.Lock()
		lease := c.longestLease()
		troubled := map[*region]bool{}
		for _, g := range c.regions {
			if troubled[g] = !g.givenUp && g.trouble(lease) != ""; !troubled[g] {
				delete(troubled, g)
				g.unnamed = 0
			}
		}
		c.mu.Unlock()
		if len(troubled) == 0 || time.Since(c.quorum.heardFrom()) < 2*lease {
			continue
		}
		verdict, named, ok := c.health()
		c.mu.Lock()
		for g := range troubled {
			// A table that the state lacks has no regions to list. metasrv knows of it only while
			// it hears of a replica.
			lacked := g.record() == nil
			if !ok || g.trouble(lease) == "" || lacked && !g.isReported() || verdict.State != health.Healthy && (lacked || named[g.id]) {
				g.unnamed = 0
			} else if g.unnamed++; g.unnamed == unnamedLimit+1 {
				c.problem("region %d: the cluster is %s, and the region is listed: %t, although %s; metasrv has %s",
					g.id, verdict.State, named[g.id], g.trouble(lease), c.describe(g))
			}
		}
		c.mu.Unlock()
	}
}

// health returns the verdict of metactl status, and the regions that are listed with a problem. It
// returns false if no metasrv leader answers.
func (c *cluster) health() (verdict health.Verdict, named map[uint64]bool, ok bool) {
	ctx, cancel := context.WithTimeout(c.ctx, 500*time.Millisecond)
	defer cancel()
	api := c.library.Cluster()
	status, err := api.Status(ctx, &metasrvpb.StatusRequest{})
	if err != nil || !status.GetLeaderReady() {
		return verdict, nil, false
	}
	stats, err := api.Stats(ctx, &metasrvpb.StatsRequest{})
	if err != nil {
		return verdict, nil, false
	}
	list, err := api.ListRegions(ctx, &metasrvpb.ListRegionsRequest{OnlyProblems: true})
	named = map[uint64]bool{groupLog: len(status.GetGroupProblems()) > 0}
	for _, r := range list.GetRegions() {
		named[r.GetRegionId()] = true
	}
	return health.Judge(health.Cluster{Leader: status, Stats: stats}), named, err == nil
}
