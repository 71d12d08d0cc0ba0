package balance

import (
	"cmp"

	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Cluster is the input of a plan: a snapshot of nodes and regions. Both are identified by their
// slice indexes.
type Cluster struct {
	Nodes   []Node
	Regions []Region
	// Rules are the placement rules. Each region names those that apply to it.
	Rules []Rule
	// Splits enables advice to split regions whose load is too high for any node. Load balancing
	// doesn't move such regions.
	Splits bool
	// IgnoreFullDisks makes a plan leave replicas on disks that are too full.
	IgnoreFullDisks bool
	// IgnoreViolations makes a plan leave regions that violate rules, failure domains or
	// reservations. It still adds no violation.
	IgnoreViolations bool
	// IgnoreLoad turns load balancing off, for example while the load is unknown. A plan still
	// relieves full disks, fixes violations, and balances leader counts.
	IgnoreLoad bool
	// Pending has the changes in progress, including changes that the balancer did not start.
	Pending []Decision
	// WriteWeight is the load of a write capacity unit, relative to a read capacity unit. 0 means
	// 1.
	WriteWeight float64
	// LeadWeight is the extra write load of a region leader over a follower, as a fraction of the
	// mean write load of the replicas.
	LeadWeight float64
	Limits     Limits
}

// Limits bounds the rate of changes. A field that is 0 has its default.
type Limits struct {
	// Copies is the maximum number of concurrent replica copies from and to a node.
	Copies int
	// MoveRest is the cooldown of a region after a replica move, and LeadRest the cooldown after a
	// leader transfer, in seconds.
	MoveRest, LeadRest int64
}

func (l Limits) withDefaults() Limits {
	return Limits{Copies: cmp.Or(l.Copies, defaultMaxCopies), MoveRest: cmp.Or(l.MoveRest, defaultMoveCooldown), LeadRest: cmp.Or(l.LeadRest, defaultLeaderCooldown)}
}

// writeWeight returns WriteWeight, or its default.
func (c *Cluster) writeWeight() float32 {
	if c.WriteWeight == 0 {
		return 1
	}
	return float32(c.WriteWeight)
}

// Node is a datanode.
type Node struct {
	// ID identifies the node in the reasons of decisions.
	ID uint64
	// Live means that the node serves its replicas. Nodes that are not live are left alone.
	Live bool
	// Capacity is the load at which the node should be fully used, in read capacity units per
	// second. Load balancing ignores a node without a capacity.
	Capacity float64
	// Speed is what the node can serve, relative to Capacity. It is below 1 if the node is slower
	// than the others, or disturbed. 0 means unknown.
	Speed float64
	// Utilisation is what the node measures. 1 means fully used. Recent is the same for the last
	// minutes, or 0.
	Utilisation, Recent float64
	// Returned is when the node came back after a restart or an outage, in Unix seconds, or 0.
	Returned int64
	// OnProbation means that the node has recovered recently and may fail again. It only gets
	// replicas that have to move.
	OnProbation bool
	// Throughput is the capacity that reservations are compared with, or 0 if it is unknown.
	Throughput placement.Throughput

	// Labels are what placement rules ask for. The labels zone, rack and host are failure domains.
	Labels map[string]string
	// DiskMB is the size of the node's disk, and DiskUsedMB the used part. A DiskMB of 0 means that
	// both are unknown.
	DiskMB, DiskUsedMB float64
}

// Region is a region with its replicas.
type Region struct {
	// Table identifies the region's table. Any number that is unique to the table will do.
	Table int
	// Replicas are the nodes with a replica. The first one leads.
	Replicas []int
	// FollowerReads means that the followers serve the reads, if there are any.
	FollowerReads bool
	// Fixed means that the plan must not change the region.
	Fixed bool
	// Unopened has a bit for each position in Replicas whose node has not opened the replica yet.
	// Such a replica can't lead.
	Unopened uint16
	// MB is the size of a replica.
	MB float64
	// Moved is when a replica moved last, and Led when the leader changed last, in Unix seconds.
	Moved, Led int64
	// Manual is when an operator last moved a replica, or 0. During the cooldown after that move,
	// the region doesn't move for the sake of failure domains.
	Manual int64
	// Reserved is the throughput that each replica reserves.
	Reserved placement.Throughput
	// History is the load of the region. It is never nil.
	History *load.History
	// Rules are the positions in Cluster.Rules of the rules that apply to the region. The regions
	// of a table can share the list.
	Rules []int
}

// Rule says where replicas or region leaders should be, by the labels of nodes.
type Rule = placement.Rule

// ReadShare returns the fraction of the region's reads that a replica serves.
func (r *Region) ReadShare(replica int) float64 {
	followers := len(r.Replicas) - 1
	leader := replica == 0
	switch {
	case !r.FollowerReads || followers == 0:
		if leader {
			return 1
		}
		return 0
	case leader:
		return 0
	}
	return 1 / float64(followers)
}
