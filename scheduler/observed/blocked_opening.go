package observed

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// UpdateBlockedOpenings makes the Tracker remember the shared regions that their owners report as
// blocked, and forget those that have opened or are gone. Nodes must be called first, and calls
// must not overlap.
func (c *Cluster) UpdateBlockedOpenings() {
	next := map[metasrv.RegionID]nodehealth.BlockedOpening{}
	for id, o := range c.openings {
		if region, _ := c.Region(id); region != nil && !c.hasOpened(region) { // the list of regions reports the error
			next[id] = o
		}
	}
	for node, blocked := range c.blocked {
		if r, _ := c.Registration(node); r.SharedStore == 0 {
			continue
		}
		for _, b := range blocked {
			region, _ := c.Region(b.Region)
			if owner := Replica(region, uint64(b.Replica)); owner.GetNodeId() == uint64(node) && !c.HasStorageChanged(owner) {
				next[b.Region] = next[b.Region].With(b, c.Node(node).Incarnation)
			}
		}
	}
	c.openings = next
	c.Tracker.BlockedOpenings().Store(next)
}

// hasOpened reports whether the owner of a shared region has opened it.
func (c *Cluster) hasOpened(region *storagepb.RegionRecord) bool {
	report, reported := c.Tracker.Region(LeaderNode(region), metasrv.RegionID(region.RegionId), metasrv.ReplicaID(region.LeaderReplicaId))
	return reported && report.LogEpoch == region.LeaderEpoch
}

// FittingOwners returns the possible owners whose programs may open a shared region that was
// reported as blocked. It returns nil for other regions.
func (c *Cluster) FittingOwners(region *storagepb.RegionRecord) []metasrv.NodeID {
	id := metasrv.RegionID(region.GetRegionId())
	opening, blocked := c.openings[id]
	if !blocked {
		return nil
	}
	route, _ := c.Route(id.Table()) // the caller has read region from it
	var processes []nodehealth.Process
	for _, node := range c.PossibleOwners(route, LeaderNode(region)) {
		processes = append(processes, nodehealth.Process{Node: node, Incarnation: c.Node(node).Incarnation, Program: c.Tracker.Program(node)})
	}
	return opening.Fitting(processes)
}

// blockedOpening returns the report that keeps a shared region closed. It returns false while a
// fitting datanode can take the region, unless the current owner is blocked.
func (c *Cluster) blockedOpening(region *storagepb.RegionRecord) (nodehealth.Blocked, bool) {
	if b, ok := c.blockOf(Replica(region, region.LeaderReplicaId)); ok {
		return b, true
	}
	opening, ok := c.openings[metasrv.RegionID(region.RegionId)]
	return opening.Last, ok && !c.hasOpened(region) && len(c.FittingOwners(region)) == 0
}
