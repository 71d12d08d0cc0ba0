package regionsim

import (
	"bytes"
	"slices"
	"time"

	"github.com/metasrv/metasrv/internal/nodehealth"
)

// outage breaks a part of the network if broken is true, and otherwise repairs it.
type outage func(broken bool)

// ofPeerLinks returns the outage of the links between some datanodes and all others.
func (c *cluster) ofPeerLinks(nodes ...*datanode) outage {
	return func(broken bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, n := range nodes {
			c.event("node %d is cut off from its peers: %t", n.id, broken)
			for _, other := range c.nodes {
				if !slices.Contains(nodes, other) {
					c.severed[pair(n.id, other.id)] = broken
				}
			}
		}
	}
}

// ofHeartbeats returns the outage of the links between some datanodes and metasrv.
func (c *cluster) ofHeartbeats(nodes ...*datanode) outage {
	return func(broken bool) {
		for _, n := range nodes {
			c.mu.Lock()
			n.partitioned = broken
			c.event("node %d: cut off from metasrv: %t", n.id, broken)
			c.mu.Unlock()
			n.setPartitioned()
		}
	}
}

// ofZone returns the outage that leaves some datanodes only the links between them.
func (c *cluster) ofZone(nodes ...*datanode) outage {
	return func(broken bool) {
		c.ofPeerLinks(nodes...)(broken)
		c.ofHeartbeats(nodes...)(broken)
	}
}

// flap causes an outage several times. Each period begins with it.
func (c *cluster) flap(o outage, away, period time.Duration, times int) {
	for range times {
		o(true)
		c.pause(away)
		o(false)
		c.pause(period - away)
	}
}

// flappingZone cuts a zone off again and again. Without zones, it takes a single datanode.
func (f *fault) flappingZone() {
	n := f.randomNode(running)
	if n == nil {
		return
	}
	f.mu.Lock()
	zone := slices.DeleteFunc(slices.Clone(f.nodes), func(other *datanode) bool {
		return other.partitioned || other != n && (n.zone == "" || other.zone != n.zone)
	})
	f.mu.Unlock()
	away := 2*time.Second + f.upTo(4*time.Second)
	period := away + time.Second + f.upTo(5*time.Second)
	f.flap(f.ofZone(zone...), away, period, 3+f.random.IntN(5))
}

// awaitEndOfProbations checks that no node or link stays on probation after the last fault.
func (c *cluster) awaitEndOfProbations() {
	deadline := time.Now().Add(nodehealth.MaxFlapProbation + slack)
	for ok := true; ok; ok = c.pause(5 * time.Second) {
		_, status, _ := c.fetch("/v1/health") // other checks find a metasrv that doesn't respond
		if !bytes.Contains(status, []byte(" flapping")) {
			return
		}
		if time.Now().After(deadline) {
			c.mu.Lock()
			c.problem("a probation doesn't end: %s", status)
			c.mu.Unlock()
			return
		}
	}
}
