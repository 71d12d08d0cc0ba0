package balance

import (
	"cmp"

	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Cluster is what is known at one moment. Nodes and regions are named by their positions.
type Cluster struct {
	Nodes   []Node
	Regions []Region
	// Rules are the placement rules. Each region names those that apply to it.
	Rules []Rule
	// Splits lets a plan name regions that are too much for a whole node. Such regions don't move
	// because of their load.
	Splits bool
	// IgnoreFullDisks makes a plan leave replicas on disks that are too full.
	IgnoreFullDisks bool
	// IgnoreViolations makes a plan leave regions that violate rules, failure domains or
	// reservations. It still adds no violation.
	IgnoreViolations bool
	// IgnoreLoad makes a plan change nothing because of the load, which may be unknown. It still
	// relieves full disks, corrects violations, and evens the numbers of leaders.
	IgnoreLoad bool
	// Pending are the decisions that are being executed, also those of others.
	Pending []Decision
	// WriteWeight is the load of a write capacity unit, if a read capacity unit loads a node with
	// 1. 0 means 1.
	WriteWeight float64
	// LeadWeight is how much more the writes of a region load its leader than a follower, relative
	// to their mean.
	LeadWeight float64
	Limits     Limits
}

// Limits say what may change at once. 0 means the default.
type Limits struct {
	// Copies is the number of copies from and to a node at the same time.
	Copies int
	// MoveRest is how long a region rests after a replica has moved, and LeadRest after its leader
	// has changed, in seconds.
	MoveRest, LeadRest int64
}

func (l Limits) withDefaults() Limits {
	return Limits{Copies: cmp.Or(l.Copies, copiesAtOnce), MoveRest: cmp.Or(l.MoveRest, moveRest), LeadRest: cmp.Or(l.LeadRest, leadRest)}
}

// writes returns the weight of writes.
func (c *Cluster) writes() float32 {
	if c.WriteWeight == 0 {
		return 1
	}
	return float32(c.WriteWeight)
}

// Node is a datanode.
type Node struct {
	// ID is the name of the node in reasons.
	ID uint64
	// Live means that the node serves its replicas. Nodes that are not live are left alone.
	Live bool
	// Capacity is the load at which the node should be fully used, in read capacity units for each
	// second. Nothing moves to or from a node without a capacity because of its load.
	Capacity float64
	// Speed is what the node can serve, relative to Capacity. It is below 1 if the node is slower
	// than the others, or disturbed. 0 means unknown.
	Speed float64
	// Utilisation is what the node measures. 1 means fully used. Recent is the same for the last
	// minutes, or 0.
	Utilisation, Recent float64
	// Returned is when the node came back after a restart or an outage, in Unix seconds, or 0.
	Returned int64
	// Unproven means that the node may fail again. It only gets replicas that have to move.
	Unproven bool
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
	// Table is any number that the regions of a table share.
	Table int
	// Replicas are the nodes with a replica. The first one leads.
	Replicas []int
	// FollowerReads means that the followers answer the reads, if there are any.
	FollowerReads bool
	// Fixed means that nothing of the region may change now.
	Fixed bool
	// Unopened has a bit for each position in Replicas whose node has not opened the replica yet.
	// Such a replica can't lead.
	Unopened uint16
	// MB is the size of a replica.
	MB float64
	// Moved is when a replica moved last, and Led when the leader changed last, in Unix seconds.
	Moved, Led int64
	// Manual is when a person moved a replica last, or 0. While the region rests after that, it
	// doesn't move for the sake of failure domains.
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

// ReadShare returns the part of the region's reads that a replica answers.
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
