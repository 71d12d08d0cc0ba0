// Package copies has the budget for replica copies, which repairs, drains and decisions share. It
// chooses no nodes, and has no clock.
package copies

import (
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Budget decides whether another copy may begin. The source of a copy is the node of the region
// leader, which sends the data.
type Budget struct {
	// RepairWaits says that a repair waits for the budget. Then only repairs begin.
	RepairWaits bool

	limits *metasrvpb.SchedulerSettings
	// byNode counts the copies from and to each node, bySource the copies from each node, and total
	// all copies.
	byNode, bySource map[metasrv.NodeID]int
	total            int
	// bytesLeft is the content of the bandwidth's token bucket. It is negative after an overdraft.
	bytesLeft float64
}

// New returns a budget without copies. limits must have the defaults filled in.
func New(limits *metasrvpb.SchedulerSettings, b *Bandwidth, now time.Time) *Budget {
	return &Budget{limits: limits, byNode: map[metasrv.NodeID]int{}, bySource: map[metasrv.NodeID]int{}, bytesLeft: b.refill(now, limits.CopyBytesPerSecond)}
}

// Add counts a copy. size is its size in bytes if it begins now, and 0 if it runs already.
func (b *Budget) Add(source, target metasrv.NodeID, size uint64) {
	b.total++
	b.byNode[source]++
	b.byNode[target]++
	b.bySource[source]++
	if b.limits.CopyBytesPerSecond > 0 {
		b.bytesLeft -= float64(size)
	}
}

// Wait returns why no copy between some nodes may begin now, or "". The text stays the same while
// the reason does.
func (b *Budget) Wait(nodes ...metasrv.NodeID) string {
	if b.RepairWaits {
		return "repairs come first, and wait for the limits of copies"
	}
	return b.waitReason(b.bytesLeft < 0, nodes)
}

// WaitToRepair is like Wait, for a repair. One repair may always use the bandwidth, because a large
// copy that has failed would otherwise hold it up for hours.
func (b *Budget) WaitToRepair(nodes ...metasrv.NodeID) string {
	return b.waitReason(b.bytesLeft < 0 && b.total > 0, nodes)
}

func (b *Budget) waitReason(spent bool, nodes []metasrv.NodeID) string {
	switch {
	case b.limits.Copies > 0 && b.total >= int(b.limits.Copies):
		return fmt.Sprintf("%d copies are under way in the cluster, which is the limit", b.limits.Copies)
	case spent:
		return fmt.Sprintf("copies may transfer %d bytes a second, and have used that up", b.limits.CopyBytesPerSecond)
	}
	for _, node := range nodes {
		if b.byNode[node] >= int(b.limits.CopiesPerNode) {
			return fmt.Sprintf("%d copies from and to node %d are under way, which is the limit", b.limits.CopiesPerNode, node)
		}
	}
	return ""
}

// Busy returns the nodes that can take part in no more copies, sorted by id. A node for which
// unsure returns true may receive only one copy at a time.
func (b *Budget) Busy(unsure func(metasrv.NodeID) bool) (nodes []metasrv.NodeID) {
	for node, n := range b.byNode {
		if n >= int(b.limits.CopiesPerNode) || n > b.bySource[node] && unsure(node) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// Bandwidths returns how many bytes each source may send in a second. others is for a node that
// begins a copy before the next call. 0 means that there is no limit.
func (b *Budget) Bandwidths() (bySource map[metasrv.NodeID]uint64, others uint64) {
	limit := b.limits.CopyBytesPerSecond
	if limit == 0 {
		return nil, 0
	}
	share := func(copies, of int) uint64 { return max(1, uint64(float64(limit)*float64(copies)/float64(of))) }
	bySource = make(map[metasrv.NodeID]uint64, len(b.bySource))
	for node, n := range b.bySource {
		bySource[node] = share(n, b.total)
	}
	return bySource, share(1, b.total+1)
}

// Bandwidth is a token bucket for the bytes of copies. It keeps the average within the limit also
// for datanodes that ignore their share. A copy may begin unless earlier ones have used up the
// bucket. So a large region can move too, and the next copy waits longer.
type Bandwidth struct {
	refilledAt time.Time
	bytesLeft  float64
}

// refill refills the bucket and returns its bytes. The bucket holds a minute's worth at most.
// perSecond is the limit in bytes, or 0 for none.
func (b *Bandwidth) refill(now time.Time, perSecond uint64) float64 {
	if perSecond == 0 {
		b.bytesLeft = 0
	}
	b.bytesLeft = min(60*float64(perSecond), b.bytesLeft+max(0, now.Sub(b.refilledAt).Seconds())*float64(perSecond))
	b.refilledAt = now
	return b.bytesLeft
}

// Spend subtracts the size of a new copy from the bucket.
func (b *Bandwidth) Spend(bytes uint64) { b.bytesLeft -= float64(bytes) }
