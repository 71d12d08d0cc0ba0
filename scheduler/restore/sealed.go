package restore

import (
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// isFilling reports whether r is a replica of a target that has never had a role.
func (r reportedReplica) isFilling() bool {
	return r.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER && r.version() == configVersion{1, 1}
}

// withoutFill returns r without the rows and the configuration of a fill. These rows are in no log,
// and the configuration doesn't show that the region has been in a route.
func (r reportedReplica) withoutFill() reportedReplica {
	if r.isFilling() || r.description.GetConfig().GetLineage().GetFilling() {
		r.Rows, r.description = 0, nil
	}
	return r
}

// sealedTargets returns the region's targets if its newest known configuration is sealed. A switch
// needs the seal, so only these targets can have replaced a region with all writes.
func (c replicaComparison) sealedTargets() []*metasrvpb.TargetRegion {
	if lineage := c.config.GetLineage(); lineage.GetSealed() {
		return lineage.Targets
	}
	return nil
}

// switchDoubt means that a target may have served clients. nodes lists the datanodes that can tell,
// as far as they are known.
type switchDoubt struct{ nodes []metasrv.NodeID }

// mayBeReplaced returns nil if no successor of a region with all writes can have served clients.
func (l *tableLayout) mayBeReplaced(c replicaComparison) *switchDoubt {
	// Without descriptions, a seal is invisible, and a newer region may have any keys.
	if !c.configIsLatest && slices.ContainsFunc(l.replicas, func(r reportedReplica) bool {
		return r.description == nil && r.LeaderEpoch > c.latestVersion.epoch && l.isUnrouted(r)
	}) {
		return &switchDoubt{}
	}
	if lineage := c.config.GetLineage(); (lineage.GetTruncated() || lineage.GetKeys().GetModulus() > 0) && c.hasNeverLed() && l.switchMayBeUndone() {
		return &switchDoubt{}
	}
	targets := c.sealedTargets()
	if len(targets) == 0 {
		return nil
	}
	if next := targets[0].GetLineage().GetGeneration(); next != c.config.Lineage.Generation {
		if _, cached := l.undecided[next]; !cached {
			l.undecided[next] = l.undecidedGeneration(next)
		}
		return l.undecided[next]
	}
	if nodes := l.missingFills(c, targets...); len(nodes) > 0 {
		return &switchDoubt{nodes}
	}
	return nil
}

// switchMayBeUndone reports whether an earlier restore may have undone the switch that has made all
// regions of the route. Then a source on a silent node may have taken writes since.
func (l *tableLayout) switchMayBeUndone() bool {
	if l.undone == nil {
		hadRole := slices.ContainsFunc(l.replicas, func(r reportedReplica) bool {
			return r.Role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER && r.LeaderEpoch > 1 && !l.isUnrouted(r)
		})
		undone := !hadRole && len(l.waiting) == len(l.routed) &&
			slices.ContainsFunc(l.route.Regions, func(r *storagepb.RegionRecord) bool { return !l.compare(r.RegionId).hasAllWrites })
		l.undone = &undone
	}
	return *l.undone
}

// undecidedGeneration returns nil if no target of a switch of all regions can have served clients.
func (l *tableLayout) undecidedGeneration(next uint64) *switchDoubt {
	doubt, complete := &switchDoubt{}, true
	for _, region := range l.route.Regions {
		c := l.compare(region.RegionId)
		switch targets := c.sealedTargets(); {
		case !router.AwaitsRestore(region):
			return nil
		case !c.hasAllWrites || !c.configIsLatest:
			complete = false
		case len(targets) == 0 || targets[0].GetLineage().GetGeneration() != next:
			return nil // the switch needs the seal of this region too
		default:
			doubt.nodes = append(doubt.nodes, l.missingFills(c, targets...)...)
		}
	}
	if complete && len(doubt.nodes) == 0 {
		return nil
	}
	doubt.nodes = slices.Compact(slices.Sorted(slices.Values(doubt.nodes)))
	return doubt
}

// missingFills returns the nodes whose replicas of targets may have had a role.
func (l *tableLayout) missingFills(source replicaComparison, targets ...*metasrvpb.TargetRegion) (nodes []metasrv.NodeID) {
	for _, target := range targets {
		for _, planned := range target.GetReplicas() {
			node := metasrv.NodeID(planned.GetNodeId())
			r, reported := l.reportOf(target, planned)
			// A switch gives no role to a node that lacks the seal.
			passedOver := !reported && l.scan.nodes[node].final && !slices.ContainsFunc(source.reported, func(r reportedReplica) bool {
				return r.node == node && r.version() == versionOf(source.config)
			})
			if !r.isFilling() && !passedOver {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}

// reportOf returns the final report of a planned replica, if there is one.
func (l *tableLayout) reportOf(target *metasrvpb.TargetRegion, planned *metasrvpb.TargetReplica) (reportedReplica, bool) {
	for _, r := range l.reports.regions[metasrv.RegionID(target.GetRegionId())] {
		if r.id() == planned.GetReplicaId() {
			return r, true
		}
	}
	return reportedReplica{}, false
}

// electFilledTarget completes the switch for a target of a replaced source, if none of its replicas
// has had a role. It returns the target with a leader, or nil.
func (l *tableLayout) electFilledTarget(target *metasrvpb.TargetRegion, acceptLoss bool) *storagepb.RegionRecord {
	region := &storagepb.RegionRecord{RegionId: target.GetRegionId(), Lineage: router.SettledLineage(target.GetLineage())}
	var leader metasrv.NodeID
	for _, source := range region.Lineage.GetSources() {
		c := l.compare(source.RegionId)
		if len(c.reported) == 0 || !acceptLoss && (!c.hasAllWrites || !c.configIsLatest || len(l.missingFills(c, target)) > 0) {
			return nil
		}
		newest := slices.MaxFunc(c.reported, c.compareCandidates)
		source.LogEpoch, source.LogSequence = newest.LogEpoch, newest.LogSequence
		region.LeaderEpoch, leader = max(region.LeaderEpoch, c.latestVersion.epoch), newest.node
	}
	for _, planned := range target.GetReplicas() {
		if r, _ := l.reportOf(target, planned); r.isFilling() {
			addReplica(region, r.record())
		}
	}
	for i, replica := range region.Replicas {
		if replica.InSync = true; i == 0 || replica.NodeId == uint64(leader) {
			region.LeaderReplicaId = replica.ReplicaId
		}
	}
	if len(region.Replicas) == 0 || region.Lineage.GetKeys() == nil {
		return nil
	}
	return region
}

// hasNeverLed reports whether the leader of the newest configuration is still filling. Then it has
// added no replica to the in-sync set.
func (c replicaComparison) hasNeverLed() bool {
	return slices.ContainsFunc(c.reported, func(r reportedReplica) bool { return r.id() == c.config.GetLeaderReplicaId() && r.isFilling() })
}
