package observed

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ClockTime formats the monotonic time at as a UTC time of day, for messages.
func ClockTime(at, now time.Time) string {
	return time.Now().Add(at.Sub(now)).UTC().Format("15:04:05 UTC")
}

// LeaseWait returns the lease that must expire before another node can lead region, or false if
// there is none.
func (c *Cluster) LeaseWait(region *storagepb.RegionRecord) (heartbeat.LeaseWait, bool) {
	node := LeaderNode(region)
	if c.Tracker == nil || node == 0 {
		return heartbeat.LeaseWait{}, false
	}
	if current, registered := c.Registration(node); registered && !current.KeepsLeases && current.Group == "" {
		return heartbeat.LeaseWait{}, false
	}
	return c.Tracker.BlockingLease(node, metasrv.RegionID(region.GetRegionId()), c.Now)
}

// NodeLeaseWait is an unexpired lease that blocks the election of new leaders for a node's regions.
type NodeLeaseWait struct {
	heartbeat.LeaseWait
	// Regions is the number of regions that the node leads.
	Regions int
}

// Describe formats w as a message for operators.
func (w NodeLeaseWait) Describe(now time.Time) string {
	return fmt.Sprintf("regions that node %d leads wait until %s for its last lease", w.Node, ClockTime(w.Until, now))
}

// LeaseWaits returns the unexpired leases that block region elections, at most one per node. It
// omits short waits, as Tracker.BlockingLeases does.
func LeaseWaits(ctx context.Context, v state.View, t *heartbeat.Tracker, placed *Counter, now time.Time) ([]NodeLeaseWait, error) {
	waits := t.BlockingLeases(now)
	if len(waits) == 0 {
		return nil, nil
	}
	counted, err := placed.At(ctx, v)
	if err != nil {
		return nil, err
	}
	var list []NodeLeaseWait
	for _, w := range waits {
		if led := counted[uint64(w.Node)].Leaders; led > 0 {
			list = append(list, NodeLeaseWait{w, led})
		}
	}
	return list, nil
}

// DescribeLeaseWaits formats each result of LeaseWaits as a message for operators.
func DescribeLeaseWaits(ctx context.Context, v state.View, t *heartbeat.Tracker, placed *Counter) []string {
	now := time.Now()
	waits, err := LeaseWaits(ctx, v, t, placed, now)
	if err != nil {
		return nil
	}
	var list []string
	for _, w := range waits {
		list = append(list, w.Describe(now))
	}
	return list
}
