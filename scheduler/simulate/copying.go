package simulate

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// replicaCopy is an in-progress transfer of a replica's data.
type replicaCopy struct {
	balance.Decision

	// source is the node from which the data comes.
	source int
	// remainingMB is how many MB are still to be copied.
	remainingMB float64
}

// copyRate returns the speed of p in MB/s. Concurrent copies share a node's bandwidth equally, so
// the busier of source and target sets the speed.
func (c *cluster) copyRate(p replicaCopy) float64 {
	return c.scenario.CopyMBps / float64(max(c.copyCounts[p.source], c.copyCounts[p.To]))
}

func (c *cluster) beginCopy(d balance.Decision, source int) {
	c.copies = append(c.copies, replicaCopy{Decision: d, source: source, remainingMB: c.visible.Regions[d.Region].MB})
	c.busy[d.Region] = true
	c.copyCounts[source]++
	c.copyCounts[d.To]++
}

func (c *cluster) endCopy(p replicaCopy) {
	c.busy[p.Region] = false
	c.copyCounts[p.source]--
	c.copyCounts[p.To]--
}

// advanceCopiesAndTransfers progresses the replica copies by one step and completes the pending
// leader transfers.
func (c *cluster) advanceCopiesAndTransfers() {
	rates := make([]float64, len(c.copies))
	for i, p := range c.copies {
		rates[i] = c.copyRate(p)
	}
	var unfinished []replicaCopy
	for i, p := range c.copies {
		p.remainingMB -= rates[i] * float64(c.scenario.Step)
		if p.remainingMB > 0 {
			unfinished = append(unfinished, p)
			continue
		}
		c.endCopy(p)
		if p.Op == balance.Split {
			c.filledSplits = append(c.filledSplits, p.Region)
		} else {
			c.replaceReplica(p.Decision)
		}
	}
	c.copies = unfinished
	for _, d := range c.pendingTransfers {
		c.busy[d.Region] = false
		setLeader(&c.visible.Regions[d.Region], d.To)
	}
	c.pendingTransfers = nil
}

// replaceReplica completes the copy d by replacing the replica on d.From with one on d.To. If
// d.From has no replica, the new one is appended.
func (c *cluster) replaceReplica(d balance.Decision) {
	r := &c.visible.Regions[d.Region]
	if i := slices.Index(r.Replicas, d.From); i >= 0 {
		r.Replicas[i] = d.To
		return
	}
	r.Replicas = append(r.Replicas, d.To)
}

// setLeader makes node the leader of r by swapping it to the front of r.Replicas.
func setLeader(r *balance.Region, node int) {
	if i := slices.Index(r.Replicas, node); i > 0 {
		r.Replicas[0], r.Replicas[i] = r.Replicas[i], r.Replicas[0]
	}
}
