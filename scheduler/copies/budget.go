// Package copies has the budget that all copies of replicas share: those of repairs, of drains and
// of decisions. It refuses to choose nodes, and has no clock.
package copies

import (
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Budget says at one moment whether another copy may begin. The source of a copy is the node of the
// region leader, which sends the data.
type Budget struct {
	// RepairWaits says that a repair waits for the budget. Then only repairs begin.
	RepairWaits bool

	limits *metasrvpb.SchedulerSettings
	// ends has the number of copies from and to each node, sources the number from each node, and
	// all their number.
	ends, sources map[metasrv.NodeID]int
	all           int
	// left is what the bandwidth allows, in bytes. It is negative while earlier copies use it up.
	left float64
}

// New returns a budget without copies. limits must have its defaults.
func New(limits *metasrvpb.SchedulerSettings, b *Bandwidth, now time.Time) *Budget {
	return &Budget{limits: limits, ends: map[metasrv.NodeID]int{}, sources: map[metasrv.NodeID]int{}, left: b.at(now, limits.CopyBytesPerSecond)}
}

// Add counts a copy. size is its size in bytes if it begins now, and 0 if it runs already.
func (b *Budget) Add(source, target metasrv.NodeID, size uint64) {
	b.all++
	b.ends[source]++
	b.ends[target]++
	b.sources[source]++
	if b.limits.CopyBytesPerSecond > 0 {
		b.left -= float64(size)
	}
}

// Wait returns why no copy between some nodes may begin now, or "". The text stays the same while
// the reason does.
func (b *Budget) Wait(nodes ...metasrv.NodeID) string {
	if b.RepairWaits {
		return "repairs come first, and wait for the limits of copies"
	}
	return b.wait(b.left < 0, nodes)
}

// WaitToRepair is like Wait, for a repair. One repair may always use the bandwidth, because a large
// copy that has failed would otherwise hold it up for hours.
func (b *Budget) WaitToRepair(nodes ...metasrv.NodeID) string {
	return b.wait(b.left < 0 && b.all > 0, nodes)
}

func (b *Budget) wait(spent bool, nodes []metasrv.NodeID) string {
	switch {
	case b.limits.Copies > 0 && b.all >= int(b.limits.Copies):
		return fmt.Sprintf("%d copies are under way in the cluster, which is the limit", b.limits.Copies)
	case spent:
		return fmt.Sprintf("copies may transfer %d bytes a second, and have used that up", b.limits.CopyBytesPerSecond)
	}
	for _, node := range nodes {
		if b.ends[node] >= int(b.limits.CopiesPerNode) {
			return fmt.Sprintf("%d copies from and to node %d are under way, which is the limit", b.limits.CopiesPerNode, node)
		}
	}
	return ""
}

// Busy returns the nodes that can take part in no more copies, sorted by id. For a node that is
// unsure, one copy to it is enough.
func (b *Budget) Busy(unsure func(metasrv.NodeID) bool) (nodes []metasrv.NodeID) {
	for node, n := range b.ends {
		if n >= int(b.limits.CopiesPerNode) || n > b.sources[node] && unsure(node) {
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
	bySource = make(map[metasrv.NodeID]uint64, len(b.sources))
	for node, n := range b.sources {
		bySource[node] = share(n, b.all)
	}
	return bySource, share(1, b.all+1)
}

// Bandwidth is a token bucket for the bytes of copies. It keeps the average within the limit also
// for datanodes that ignore their share. A copy may begin unless earlier ones have used up the
// bucket. So a large region can move too, and the next copy waits longer.
type Bandwidth struct {
	filled time.Time
	left   float64
}

// at returns the bytes in the bucket. It fills for at most a minute. perSecond is the limit in
// bytes, and 0 means that there is none.
func (b *Bandwidth) at(now time.Time, perSecond uint64) float64 {
	if perSecond == 0 {
		b.left = 0
	}
	b.left = min(60*float64(perSecond), b.left+max(0, now.Sub(b.filled).Seconds())*float64(perSecond))
	b.filled = now
	return b.left
}

// Spend takes the size of a copy that begins from the bucket.
func (b *Bandwidth) Spend(bytes uint64) { b.left -= float64(bytes) }
