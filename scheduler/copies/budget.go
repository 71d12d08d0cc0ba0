// Package copies limits the concurrency and bandwidth of replica copies. Repairs, drains and load
// balancing share one budget. The package chooses no nodes and reads no clock.
package copies

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// maxSmallBytes is the size of the largest small replica. The copy of a small replica spends
	// most of its time waiting for heartbeats, and loads its nodes little.
	maxSmallBytes = 4 << 20
	// fullWeight is the weight of a copy that is not small. A small copy has the weight 1.
	fullWeight = 16
)

// IsSmall reports whether a replica of the given size in bytes is small. A size of 0 is unknown,
// and so is not small.
func IsSmall(size uint64) bool { return 0 < size && size <= maxSmallBytes }

// Budget decides whether another replica copy may start. The source of a copy is always the region
// leader's node.
type Budget struct {
	// RepairWaiting reports that a repair is waiting for budget. While it is set, only repairs may
	// start.
	RepairWaiting bool
	// Strict makes small copies count in full, for a limit per node that an operator has set.
	Strict bool

	limits *metasrvpb.SchedulerSettings
	// byNode is the weight of the copies from and to each node, bySource the weight of the copies
	// from each node, and weight the weight of all copies.
	byNode, bySource map[metasrv.NodeID]int
	weight           int
	// catchingUp has the nodes that receive snapshots outside any procedure.
	catchingUp []metasrv.NodeID
	// total is the number of copies.
	total int
	// bytesLeft is the balance of the bandwidth token bucket. It is negative if the bucket is
	// overdrawn.
	bytesLeft float64
}

// New returns a Budget with no copies counted yet. The caller must have applied the defaults to
// limits.
func New(limits *metasrvpb.SchedulerSettings, b *BandwidthLimiter, now time.Time) *Budget {
	return &Budget{limits: limits, byNode: map[metasrv.NodeID]int{}, bySource: map[metasrv.NodeID]int{}, bytesLeft: b.refill(now, limits.CopyBytesPerSecond)}
}

// AddCopy charges one replica copy to the budget. size is the replica's size in bytes for a new
// copy, and 0 for a copy already in progress.
func (b *Budget) AddCopy(source, target metasrv.NodeID, size uint64) {
	b.add(source, target, size, fullWeight)
}

// AddSmallCopy is like AddCopy, for a replica that IsSmall. Towards the limit per node, 16 small
// copies count as one copy. The other limits count each small copy in full.
func (b *Budget) AddSmallCopy(source, target metasrv.NodeID, size uint64) {
	if b.Strict {
		b.AddCopy(source, target, size)
	} else {
		b.add(source, target, size, 1)
	}
}

// AddCatchUps gives each of nodes the bandwidth of one copy, for the snapshots of its lagging
// followers. Their number counts only in the nodes' own queues, so that it delays no repair.
func (b *Budget) AddCatchUps(nodes []metasrv.NodeID) { b.catchingUp = append(b.catchingUp, nodes...) }

// CopiesPerNode returns the number of copies that a node may run at once.
func (b *Budget) CopiesPerNode() uint32 {
	if b.limits.Copies > 0 {
		return min(b.limits.Copies, b.limits.CopiesPerNode)
	}
	return b.limits.CopiesPerNode
}

func (b *Budget) add(source, target metasrv.NodeID, size uint64, weight int) {
	b.total++
	b.weight += weight
	b.byNode[source] += weight
	b.byNode[target] += weight
	b.bySource[source] += weight
	if b.limits.CopyBytesPerSecond > 0 {
		b.bytesLeft -= float64(size)
	}
}

// WaitReason returns the reason why a copy involving the given nodes must wait, or "" if it may
// start. It doesn't block. The same cause always yields the same text.
func (b *Budget) WaitReason(nodes ...metasrv.NodeID) string {
	if b.RepairWaiting {
		return "repairs come first, and wait for the limits of copies"
	}
	return b.exceededLimitReason(b.bytesLeft < 0, nodes)
}

// RepairWaitReason is like WaitReason, but for a repair. It ignores the bandwidth limit if no copy
// is running. A copy is charged in full when it starts, so a large failed copy could otherwise
// delay the repair for hours.
func (b *Budget) RepairWaitReason(nodes ...metasrv.NodeID) string {
	return b.exceededLimitReason(b.bytesLeft < 0 && b.total > 0, nodes)
}

func (b *Budget) exceededLimitReason(bandwidthExhausted bool, nodes []metasrv.NodeID) string {
	switch {
	case b.limits.Copies > 0 && b.total >= int(b.limits.Copies):
		return fmt.Sprintf("%d copies are under way in the cluster, which is the limit", b.limits.Copies)
	case bandwidthExhausted:
		return fmt.Sprintf("copies may transfer %d bytes a second, and have used that up", b.limits.CopyBytesPerSecond)
	}
	for _, node := range nodes {
		if b.isAtLimit(node) {
			return fmt.Sprintf("%d copies from and to node %d are under way, which is the limit", b.limits.CopiesPerNode, node)
		}
	}
	return ""
}

// isAtLimit reports whether node has reached its limit. It rounds small copies down, so that they
// can't starve a large copy.
func (b *Budget) isAtLimit(node metasrv.NodeID) bool {
	return b.byNode[node]/fullWeight >= int(b.limits.CopiesPerNode)
}

// NodesAtCopyLimit returns the nodes that have reached their limit of concurrent copies, sorted by
// id. Nodes for which isUnreliable returns true are limited to one incoming copy.
func (b *Budget) NodesAtCopyLimit(isUnreliable func(metasrv.NodeID) bool) (nodes []metasrv.NodeID) {
	for node, n := range b.byNode {
		if b.isAtLimit(node) || n > b.bySource[node] && isUnreliable(node) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// BandwidthBySource divides the bandwidth limit among the source nodes and the nodes that catch up,
// in bytes per second. newSourceRate applies to any other node that starts a copy before the next
// call. 0 means unlimited.
func (b *Budget) BandwidthBySource() (bySource map[metasrv.NodeID]uint64, newSourceRate uint64) {
	limit := b.limits.CopyBytesPerSecond
	if limit == 0 {
		return nil, 0
	}
	share := func(weight, of int) uint64 { return max(1, uint64(float64(limit)*float64(weight)/float64(of))) }
	bySource = make(map[metasrv.NodeID]uint64, len(b.bySource))
	weights := maps.Clone(b.bySource)
	for _, node := range b.catchingUp {
		weights[node] += fullWeight
	}
	total := b.weight + len(b.catchingUp)*fullWeight
	for node, n := range weights {
		bySource[node] = share(n, total)
	}
	return bySource, share(fullWeight, total+fullWeight)
}

// BandwidthLimiter is a token bucket that limits the average byte rate of replica copies, even if
// datanodes ignore their rate limits. A copy may overdraw the bucket, so that regions of any size
// can move. The next copy waits until the overdraft is repaid.
type BandwidthLimiter struct {
	refilledAt time.Time
	bytesLeft  float64
}

// refill adds the bytes accrued since the last refill, and returns the balance, capped at one
// minute's worth. perSecond is the limit in bytes per second, or 0 for unlimited.
func (b *BandwidthLimiter) refill(now time.Time, perSecond uint64) float64 {
	if perSecond == 0 {
		b.bytesLeft = 0
	}
	b.bytesLeft = min(60*float64(perSecond), b.bytesLeft+max(0, now.Sub(b.refilledAt).Seconds())*float64(perSecond))
	b.refilledAt = now
	return b.bytesLeft
}

// Spend subtracts the size of a new copy from the bucket.
func (b *BandwidthLimiter) Spend(bytes uint64) { b.bytesLeft -= float64(bytes) }
