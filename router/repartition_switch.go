package router

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router/partition"
)

// switchedVersion is the first conf_version of a target in the route. Its replicas have version 1
// while they are being filled.
const switchedVersion = 2

// switchRegions replaces the sources by their targets, and changes the partition rule.
func (r repartition) switchRegions(seen []*storagepb.SealedRegion) error {
	if len(seen) != len(r.sources) {
		return metasrv.InvalidArgument("sources", "has %d entries, not %d", len(seen), len(r.sources))
	}
	ends := make(map[uint64]*metasrvpb.SourceRegion, len(seen))
	var epoch uint64
	for i, source := range r.sources {
		s := seen[i]
		unchanged := s.LeaderEpoch == source.LeaderEpoch && s.ConfVersion == source.ConfVersion
		if s.RegionId != source.RegionId || !source.Lineage.GetSealed() || !unchanged {
			return metasrv.ErrRegionChanged.With("region %s has changed since its leader reported the end of its log", metasrv.RegionID(source.RegionId))
		}
		end := &metasrvpb.SourceRegion{RegionId: s.RegionId, LogEpoch: s.LogEpoch, LogSequence: s.LogSequence}
		for _, replica := range source.Replicas {
			end.KeptReplicaIds = append(end.KeptReplicaIds, replica.ReplicaId)
		}
		ends[s.RegionId], epoch = end, max(epoch, source.LeaderEpoch)
	}
	if err := RequireRepartition(r.tx, r.Record, r.rep); err != nil { // a node may have been downgraded
		return err
	}
	var targets []*storagepb.RegionRecord
	for i, source := range r.sources {
		for _, target := range source.Lineage.Targets {
			if target.Lineage.Sources[0].RegionId != source.RegionId {
				continue
			}
			for k, s := range target.Lineage.Sources {
				target.Lineage.Sources[k] = ends[s.RegionId]
			}
			region, err := r.regionOf(target, source, seen[i].AbsentNodeIds)
			if err != nil {
				return err
			}
			region.LeaderEpoch = epoch + 1 // a restore finds the newest region of a key by its epoch
			targets = append(targets, region)
		}
	}
	return r.replaceSources(targets)
}

// regionOf returns the record of a target. The node that leads its first source leads it.
func (r repartition) regionOf(target *metasrvpb.TargetRegion, source *storagepb.RegionRecord, absentNodes []uint64) (*storagepb.RegionRecord, error) {
	region := &storagepb.RegionRecord{
		RegionId: target.RegionId, Partition: source.Partition, ConfVersion: switchedVersion, Lineage: target.Lineage,
	}
	for _, old := range source.Replicas {
		node, registered := heartbeat.Registration(r.tx, metasrv.NodeID(old.NodeId))
		replica := &storagepb.ReplicaRecord{
			ReplicaId: uint64(TargetReplicaOn(target, old.NodeId)), NodeId: old.NodeId, InSync: true,
			PlannedIncarnation: uint64(node.Incarnation), StorageGeneration: node.StorageGeneration,
		}
		switch leads := old.ReplicaId == source.LeaderReplicaId; {
		case target.Lineage.Truncated && !leads && slices.Contains(absentNodes, old.NodeId):
			replica.ReplicaId = state.NextSequence(r.tx, replicaIDSequenceKey, firstReplicaID)
			replica.InSync, replica.Learner = false, true
		case !registered || isLost(old, node, registered) || replica.ReplicaId == 0:
			return nil, metasrv.ErrReplicaLost.With("node %d has lost its replica of region %s", old.NodeId, metasrv.RegionID(source.RegionId))
		case leads:
			region.LeaderReplicaId = replica.ReplicaId
		}
		region.Replicas = append(region.Replicas, replica)
	}
	return region, nil
}

// replaceSources puts the targets in the place of the sources, which are adjacent.
func (r repartition) replaceSources(targets []*storagepb.RegionRecord) error {
	// Targets have got their numbers in partition order.
	slices.SortFunc(targets, func(a, b *storagepb.RegionRecord) int { return cmp.Compare(a.RegionId, b.RegionId) })
	first := slices.Index(r.Route.Regions, r.sources[0])
	r.Route.Regions = slices.Replace(r.Route.Regions, first, first+len(r.sources), targets...)
	keys := make([]*metasrvpb.RegionKeys, len(r.Route.Regions))
	for i, region := range r.Route.Regions {
		region.PartitionNumber, keys[i] = uint32(i), region.Lineage.GetKeys()
	}
	if r.rep.Kind == storagepb.RepartitionKind_REPARTITION_KIND_TRUNCATE {
		return nil
	}
	rule, err := partition.RuleOf(keys, r.Table.Schema)
	if err == nil {
		catalog.SetPartitionRule(r.tx, r.Table, rule)
	}
	return err
}
