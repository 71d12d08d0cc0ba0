package balance

import (
	"cmp"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Cluster is the input of a plan: a snapshot of nodes and regions. Both are identified by their
// slice indexes.
type Cluster struct {
	Nodes   []Node
	Regions []Region
	// Rules lists all placement rules. Region.Rules references them by index.
	Rules []Rule
	// Splits enables advice to split regions whose load is too high for any node. Load balancing
	// doesn't move such regions.
	Splits bool
	// PromptSplits also advises a split if the current load is too high. A forecast assumes that a
	// new load fades, and a saturated node hides how high it is.
	PromptSplits bool
	// IgnoreFullDisks disables moving replicas off nearly full disks.
	IgnoreFullDisks bool
	// IgnoreViolations disables fixing existing violations of placement rules, failure domains and
	// reservations. A plan still never adds a violation.
	IgnoreViolations bool
	// IgnoreLoad turns load balancing off, for example while the load is unknown. A plan still
	// relieves full disks, fixes violations, and balances leader counts.
	IgnoreLoad bool
	// FullCooldowns disables the shorter move cooldown on nodes that stay overloaded.
	FullCooldowns bool
	// Pending lists the changes in progress, including changes that the balancer did not start.
	Pending []Decision
	// WriteWeight is the load of a write capacity unit, relative to a read capacity unit. 0 means
	// 1.
	WriteWeight float64
	// LeadWeight is the extra write load of a region leader over a follower, as a fraction of the
	// mean write load of the replicas.
	LeadWeight float64
	Limits     Limits
}

// Limits bounds the rate of changes. Zero fields select the defaults.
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
	// ID is the node id that appears in Decision.Why.
	ID uint64
	// Live means that the node serves its replicas. Nodes that are not live are left alone.
	Live bool
	// Capacity is the nominal load at 100% utilisation, in read capacity units per second. Load
	// balancing ignores the node if Capacity is 0.
	Capacity float64
	// Speed is the ratio of the node's effective capacity to Capacity. It is below 1 if the node is
	// degraded or slower than the other nodes. 0 means unknown.
	Speed float64
	// Utilisation is the utilisation that the node reports, where 1 means fully used. Recent is the
	// utilisation over the last few minutes, or 0.
	Utilisation, Recent float64
	// Returned is when the node came back after a restart or an outage, in Unix seconds, or 0.
	Returned int64
	// OnProbation means that the node has recovered recently and may fail again. It is a target
	// only for mandatory moves, not for load balancing.
	OnProbation bool
	// Unsettled means that the node's load has just jumped, and the histories don't show that yet.
	Unsettled bool
	// Overload is how long the node has been above OverloadedUtilisation.
	Overload OverloadStage
	// Throughput is the total throughput that tables can reserve on the node, or zero if unknown.
	Throughput placement.Throughput

	// Labels are the node's labels, which placement rules match against. The labels zone, rack and
	// host define failure domains.
	Labels map[string]string
	// Abilities are the optional features that the node supports.
	Abilities metasrvpb.AbilitySet
	// LacksDataVersion reports whether the node's program doesn't support the data version of its
	// cohort. Such a node gets no replica and no leader.
	LacksDataVersion bool
	// SharedStore is the store that the node uses, or 0.
	SharedStore metasrv.StoreID
	// DiskMB is the size of the node's disk, and DiskUsedMB the used part. A DiskMB of 0 means that
	// both are unknown.
	DiskMB, DiskUsedMB float64
}

// Region is a region with its replicas.
type Region struct {
	// Table identifies the region's table. Any number that is unique to the table will do.
	Table int
	// Replicas lists the nodes that host a replica, as indexes into Cluster.Nodes. The leader is
	// first.
	Replicas []int
	// FollowerReads means that reads go to the followers, unless the region has no followers.
	FollowerReads bool
	// Fixed means that the plan must not change the region.
	Fixed bool
	// SplitRefused means that a recent split for load has failed or was rejected.
	SplitRefused bool
	// Unopened is a bit mask: bit i is set if node Replicas[i] has not opened its replica yet. An
	// unopened replica can't become the leader.
	Unopened uint16
	// MB is the size of a replica.
	MB float64
	// Moved is the time of the last replica move, and Led is the time of the last leader change, in
	// Unix seconds.
	Moved, Led int64
	// Manual is the time at which an operator last moved a replica, or 0. To respect the operator's
	// choice, plans tolerate failure domain violations for Limits.MoveRest after this time.
	Manual int64
	// Reserved is the throughput that each replica reserves.
	Reserved placement.Throughput
	// History is the region's load history. It is never nil.
	History *load.History
	// Latest is the load of the last minutes, if it is known. The history follows it slowly.
	Latest *load.Load
	// Left lists the nodes from which a replica has moved away within the last day.
	Left []int
	// Rules lists the region's placement rules, as indexes into Cluster.Rules. The regions of a
	// table may share the slice.
	Rules []int
	// Abilities are the abilities that the region's table requires of its nodes.
	Abilities metasrvpb.AbilitySet
	// SharedStore is the store with the region's data, or 0.
	SharedStore metasrv.StoreID
}

// Rule is a placement rule: it restricts replicas or region leaders to nodes with matching labels.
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

// latestLoad returns a share of the region's latest known load.
func (r *Region) latestLoad(share load.Load) float32 {
	l := r.History.Current()
	if r.Latest != nil {
		l = *r.Latest
	}
	return share.Write*l.Write + share.Read*l.Read
}
