package router

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router/partition"
)

// Repartition applies one step of a split, a merge or a truncation within the command of its
// procedure. For PREPARE, it returns the ids of the new regions. RELEASE is never refused.
func Repartition(tx state.Tx, rep *storagepb.Repartition, change *storagepb.RepartitionChange) (targets []uint64, err error) {
	record, err := tableOrEmpty(tx, metasrv.TableID(rep.TableId))
	switch {
	case err != nil:
		return nil, err
	case change.Action == storagepb.RepartitionAction_REPARTITION_ACTION_RELEASE:
		if release(record.Route, rep) {
			record.Route.RouteVersion++
			putRoute(tx, record.Route)
		}
		return nil, nil
	case !isPublic(record.Table):
		return nil, metasrv.ErrTableNotFound.With("table %d was dropped", rep.TableId)
	}
	r := repartition{Record: record, tx: tx, rep: rep}
	if r.sources, err = FindRegions(record.Route, rep.SourceRegionIds); err != nil {
		return nil, err
	}
	switch change.Action {
	case storagepb.RepartitionAction_REPARTITION_ACTION_PREPARE:
		targets, err = r.prepare()
	case storagepb.RepartitionAction_REPARTITION_ACTION_SWITCH:
		err = r.switchRegions(change.Sources)
	default:
		err = r.seal(change.Action == storagepb.RepartitionAction_REPARTITION_ACTION_SEAL)
	}
	if err != nil {
		return nil, err
	}
	r.Route.RouteVersion++
	putRoute(tx, r.Route)
	return targets, nil
}

// RequireRepartition adds the ability that rep needs to record.Route, which the caller may store.
// It returns ErrNodeLacksAbility if a node could not follow rep.
func RequireRepartition(v state.View, record Record, rep *storagepb.Repartition) error {
	if err := checkNotShared(record); err != nil {
		return err
	}
	if err := checkSourceDataVersions(v, record.Route, rep); err != nil {
		return err
	}
	if rep.Kind == storagepb.RepartitionKind_REPARTITION_KIND_TRUNCATE {
		return RequireAbility(v, record.Route, metasrvpb.Ability_ABILITY_TRUNCATE)
	}
	if err := catalog.CheckFollowable(record.Table); err != nil { // the keys may differ
		return err
	}
	if err := RequireAbility(v, record.Route, metasrvpb.Ability_ABILITY_REPARTITION); err != nil || len(record.Table.Schema.GetPrimaryKey()) > 0 {
		return err
	}
	if rep.Kind == storagepb.RepartitionKind_REPARTITION_KIND_MERGE { // a retry keeps its write id
		return nil
	}
	// The retry of an older frontend would store its rows twice.
	return CheckFrontends(v, metasrvpb.Ability_ABILITY_REPARTITION)
}

// repartition is the context of one step. Its methods change the decoded records.
type repartition struct {
	Record
	tx      state.Tx
	rep     *storagepb.Repartition
	sources []*storagepb.RegionRecord
}

// prepare gives the targets their ids, and names them in their sources.
func (r repartition) prepare() (ids []uint64, err error) {
	lineages, err := PlanTargets(r.Record, r.rep)
	if err != nil {
		return nil, err
	}
	if err := RequireRepartition(r.tx, r.Record, r.rep); err != nil {
		return nil, err
	}
	for _, region := range r.Route.Regions {
		if AwaitsRestore(region) { // it may have successors, whose numbers are unknown
			return nil, AwaitsRestoreError(metasrv.RegionID(region.RegionId))
		}
		if region.Lineage == nil {
			region.Lineage = &metasrvpb.Lineage{Keys: partition.KeysOf(r.Table.PartitionRule, region.PartitionNumber)}
		}
		r.Route.NextRegionNumber = max(r.Route.NextRegionNumber, metasrv.RegionID(region.RegionId).Number()+1)
	}
	if err := skipLostRegionNumbers(r.tx, r.Route); err != nil {
		return nil, err
	}
	if uint64(r.Route.NextRegionNumber)+uint64(len(lineages)) >= FirstPlaceholderNumber {
		return nil, metasrv.ErrCannotRepartition.With("table %q has used all region numbers", catalog.Name(r.Table))
	}
	generation := r.sources[0].Lineage.Generation
	if lineages[0].Truncated || lineages[0].Keys.Modulus > 0 {
		generation = uint64(NextReplicaID(r.tx)) // never repeats, not even after a restore
	}
	for _, lineage := range lineages {
		lineage.Generation = generation
		id, err := r.addTarget(lineage)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, r.seal(false)
}

func (r repartition) addTarget(lineage *metasrvpb.Lineage) (uint64, error) {
	target := &metasrvpb.TargetRegion{RegionId: uint64(metasrv.NewRegionID(metasrv.TableID(r.rep.TableId), r.Route.NextRegionNumber)), Lineage: lineage}
	r.Route.NextRegionNumber++
	first := FindRegion(r.Route, metasrv.RegionID(lineage.Sources[0].RegionId))
	for _, replica := range first.Replicas {
		target.Replicas = append(target.Replicas, &metasrvpb.TargetReplica{
			ReplicaId: state.NextSequence(r.tx, replicaIDSequenceKey, firstReplicaID), NodeId: replica.NodeId,
		})
	}
	for _, s := range lineage.Sources {
		source := FindRegion(r.Route, metasrv.RegionID(s.RegionId))
		if !IsOnNodesOf(source, target) || KeepsSources(source) {
			return 0, metasrv.ErrRegionChanged.With("region %s is not ready to be replaced", metasrv.RegionID(s.RegionId))
		}
		source.Lineage.Targets = append(source.Lineage.Targets, target)
	}
	return target.RegionId, nil
}

// IsOnNodesOf reports whether source has its replicas on exactly the nodes of target.
func IsOnNodesOf(source *storagepb.RegionRecord, target *metasrvpb.TargetRegion) bool {
	return len(source.Replicas) == len(target.Replicas) &&
		!slices.ContainsFunc(source.Replicas, func(r *storagepb.ReplicaRecord) bool { return TargetReplicaOn(target, r.NodeId) == 0 })
}

// TargetReplicaOn returns the replica of target on a node, or 0.
func TargetReplicaOn(target *metasrvpb.TargetRegion, node uint64) metasrv.ReplicaID {
	for _, r := range target.Replicas {
		if r.NodeId == node {
			return metasrv.ReplicaID(r.ReplicaId)
		}
	}
	return 0
}

// KeepsSources reports whether the datanodes must still keep the regions that region has replaced.
func KeepsSources(region *storagepb.RegionRecord) bool {
	return slices.ContainsFunc(region.Lineage.GetSources(), func(s *metasrvpb.SourceRegion) bool { return len(s.KeptReplicaIds) > 0 })
}

// seal seals or unseals the sources, in a new configuration.
func (r repartition) seal(sealed bool) error {
	for _, source := range r.sources {
		if len(source.Lineage.GetTargets()) == 0 {
			return metasrv.ErrCannotRepartition.With("no new regions are planned for region %s", metasrv.RegionID(source.RegionId))
		}
		source.Lineage.Sealed = sealed
		source.ConfVersion++
	}
	return nil
}

// release forgets the replicas outside of route that rep has kept, so that datanodes drop them. It
// also ends a seal.
func release(route *storagepb.RouteRecord, rep *storagepb.Repartition) (changed bool) {
	isSource := make(map[uint64]bool, len(rep.SourceRegionIds))
	for _, id := range rep.SourceRegionIds {
		isSource[id] = true
	}
	for _, region := range route.GetRegions() {
		if isSource[region.RegionId] && len(region.Lineage.GetTargets()) > 0 {
			region.Lineage.Targets, region.Lineage.Sealed, changed = nil, false, true
			region.ConfVersion++
		}
		for _, source := range region.Lineage.GetSources() {
			if isSource[source.RegionId] {
				source.KeptReplicaIds, changed = nil, true
			}
		}
	}
	return changed
}

// appendKeptReplicas appends the replicas outside of the route that an encoded region keeps: those
// of its targets before a switch, and those of its sources after it.
func appendKeptReplicas(ids []uint64, region []byte) ([]uint64, error) {
	_, encoded := state.Field(region, regionLineageField)
	if encoded == nil {
		return ids, nil
	}
	lineage := &metasrvpb.Lineage{}
	err := proto.Unmarshal(encoded, lineage)
	for _, source := range lineage.Sources {
		ids = append(ids, source.KeptReplicaIds...)
	}
	for _, target := range lineage.Targets {
		for _, replica := range target.Replicas {
			ids = append(ids, replica.ReplicaId)
		}
	}
	return ids, err
}
