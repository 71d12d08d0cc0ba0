package observed

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

func partyOf(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) nodehealth.Party {
	return nodehealth.Party{Node: metasrv.NodeID(r.GetNodeId()), Region: metasrv.RegionID(region.GetRegionId()), Replica: metasrv.ReplicaID(r.GetReplicaId())}
}

// Fault returns why replica r can't serve although its node sends heartbeats. The Cause is 0 if
// nothing is known.
func (c *Cluster) Fault(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) nodehealth.Finding {
	if len(c.verdict.Findings) == 0 {
		return nodehealth.Finding{}
	}
	return c.verdict.Of(partyOf(region, r))
}

// Symptom returns the worst finding about replica r, even if it is not confirmed yet.
func (c *Cluster) Symptom(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) nodehealth.Finding {
	return c.verdict.WorstSymptom(partyOf(region, r))
}

// LeaderFault returns the Fault of the region leader.
func (c *Cluster) LeaderFault(region *storagepb.RegionRecord) nodehealth.Finding {
	return c.Fault(region, Replica(region, region.GetLeaderReplicaId()))
}

// MaySucceed reports whether the health reports let replica r take over from a leader that runs.
func (c *Cluster) MaySucceed(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	return r.GetReplicaId() != region.GetLeaderReplicaId() && !c.IsBlocked(r) && c.verdict.MaySucceed(partyOf(region, r), c.LeaderFault(region), c.Now)
}

// IsHeldBack reports whether the region leader keeps follower r out of sync, because r's node or
// the link to it flaps.
func (c *Cluster) IsHeldBack(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	return c.verdict.HoldsBack(LeaderNode(region), metasrv.NodeID(r.GetNodeId()))
}

// IsAtFailedZoneLink reports whether the zone of a node can't reach another zone.
func (c *Cluster) IsAtFailedZoneLink(node metasrv.NodeID) bool {
	return c.verdict.IsAtFailedZoneLink(node)
}

// IsSeparated reports whether a failed link between zones lies between r and the region leader.
func (c *Cluster) IsSeparated(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	return c.verdict.Separates(LeaderNode(region), metasrv.NodeID(r.GetNodeId()))
}

// FailingRegions returns the regions in which the requests of frontends have long failed, although
// the leader's node sends heartbeats. It omits the regions that are blocked or wait behind a query.
// Tracker must be set.
func (c *Cluster) FailingRegions() map[metasrv.RegionID]nodehealth.FailingRegion {
	failing := c.Tracker.Suspects().FailingRegions()
	maps.DeleteFunc(failing, func(id metasrv.RegionID, f nodehealth.FailingRegion) bool {
		if strings.Contains(f.Error, fmt.Sprintf("the replica of region %s is blocked", id)) { // the report may outlast the blockage
			return true
		}
		region, _ := c.Region(id) // the list of regions reports the error
		_, blocked := c.blockedRegion(region)
		return blocked || c.HasBlockedLeader(region) || c.LeaderFault(region).IsQuery() || LeaderNode(region) == 0 || c.Tracker.HasFailed(LeaderNode(region), c.Now)
	})
	return failing
}

// reportedProblems describes what datanodes and frontends report about a region.
func (c *Cluster) reportedProblems(region *storagepb.RegionRecord) (found []string) {
	var blocked []nodehealth.Blocked
	for _, r := range region.GetReplicas() {
		if f := c.Fault(region, r); f.Cause != 0 {
			found = append(found, f.String())
		}
		if damage := c.Damage(r); damage != "" {
			found = append(found, damage)
		}
		if b, ok := c.blockOf(r); ok {
			blocked = append(blocked, b)
		}
	}
	found = append(found, nodehealth.DescribeBlocked(blocked)...)
	if hashes, ok := c.differences[metasrv.RegionID(region.GetRegionId())]; ok {
		for _, node := range differenceOf(region, hashes).Nodes {
			found = append(found, fmt.Sprintf("the state of its replica on node %d differs at log entry %d", node, hashes[0].Seq))
		}
	}
	if f, ok := c.failing[metasrv.RegionID(region.GetRegionId())]; ok {
		found = append(found, fmt.Sprintf("the requests of frontend %s have failed for %s: %s", f.Frontend, c.Now.Sub(f.Since).Round(time.Second), f.Error))
	}
	return found
}
