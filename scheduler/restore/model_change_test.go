package restore

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	prepare       = storagepb.RepartitionAction_REPARTITION_ACTION_PREPARE
	seal          = storagepb.RepartitionAction_REPARTITION_ACTION_SEAL
	unseal        = storagepb.RepartitionAction_REPARTITION_ACTION_UNSEAL
	switchRegions = storagepb.RepartitionAction_REPARTITION_ACTION_SWITCH
	release       = storagepb.RepartitionAction_REPARTITION_ACTION_RELEASE
	truncation    = storagepb.RepartitionKind_REPARTITION_KIND_TRUNCATE
	merge         = storagepb.RepartitionKind_REPARTITION_KIND_MERGE
)

// repartition starts a split, a merge or a truncation, or takes its next step if it may.
func (m *model) repartition(record router.Record) {
	change, regions := &storagepb.RepartitionChange{}, record.Route.Regions
	switch dice := m.random.IntN(20); {
	case m.step == release:
		m.running, change.Action = m.drawRepartition(record), prepare
	case m.step == switchRegions && slices.ContainsFunc(regions, func(r *storagepb.RegionRecord) bool { return m.leader(r) == nil }):
		return
	case m.step == switchRegions, dice == 0:
		change.Action = release
	case m.step != seal && m.running.Kind != truncation && slices.ContainsFunc(regions, m.isCatchingUp):
		return
	case m.step != seal:
		change.Action = seal
	case dice == 1:
		change.Action = unseal
	default:
		change.Action = switchRegions
		for _, id := range m.running.SourceRegionIds {
			sealed := m.sealed(router.FindRegion(record.Route, metasrv.RegionID(id)))
			if sealed == nil {
				return
			}
			change.Sources = append(change.Sources, sealed)
		}
	}
	if err := m.propose(repartitionKind, change); err == nil {
		m.note("%s of %v", change.Action, m.running)
		m.step = change.Action
	} else if change.Action != prepare { // a drawn change may not fit the table
		m.check(err)
	}
}

// isCatchingUp reports whether region is a source with a replica that is not in sync.
func (m *model) isCatchingUp(region *storagepb.RegionRecord) bool {
	return slices.Contains(m.running.SourceRegionIds, region.RegionId) && slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool { return !r.InSync })
}

func (m *model) drawRepartition(record router.Record) *storagepb.Repartition {
	rep := &storagepb.Repartition{
		TableId: uint64(modelTable), Kind: storagepb.RepartitionKind(1 + m.random.IntN(5)/2), Columns: []string{"k"}, At: bound(partition.Int64(m.random.Int64N(modelKeys))),
	}
	sources := record.Route.Regions
	if len(sources) > 3 && rep.Kind != truncation {
		rep.Kind = merge
	}
	if rep.Kind != truncation && record.Table.PartitionRule.GetHash() == nil {
		count := 1
		if rep.Kind == merge {
			count = min(2, len(sources))
		}
		sources = sources[m.random.IntN(len(sources)-count+1):][:count]
	}
	for _, source := range sources {
		rep.SourceRegionIds = append(rep.SourceRegionIds, source.RegionId)
	}
	return rep
}

func bound(v partition.Value) *metasrvpb.RangeBound {
	return &metasrvpb.RangeBound{Values: []*metasrvpb.Value{v.Proto()}}
}

// sealed returns the end of a source, or nil if the switch must wait.
func (m *model) sealed(source *storagepb.RegionRecord) *storagepb.SealedRegion {
	leader := m.leader(source)
	if leader == nil {
		return nil
	}
	end := &storagepb.SealedRegion{RegionId: source.RegionId, LeaderEpoch: source.LeaderEpoch, ConfVersion: source.ConfVersion, LogEpoch: leader.log[0], LogSequence: leader.log[1]}
	for _, r := range source.Replicas {
		disk := m.disks[r.NodeId]
		unfilled := slices.ContainsFunc(source.Lineage.Targets, func(t *metasrvpb.TargetRegion) bool {
			return disk[t.RegionId] == nil || disk[t.RegionId].id != uint64(router.TargetReplicaOn(t, r.NodeId))
		})
		switch {
		case r.InSync && disk[source.RegionId].has(source.ConfVersion) && !unfilled:
			m.beat(r.NodeId, 0)
		case m.running.Kind == truncation && r.ReplicaId != source.LeaderReplicaId:
			end.AbsentNodeIds = append(end.AbsentNodeIds, r.NodeId)
			m.partial[source.Lineage.Targets[0].RegionId] = m.now
		default:
			return nil
		}
	}
	return end
}

// replicate takes one step of a catch-up, a failover or a move of region.
func (m *model) replicate(region *storagepb.RegionRecord) {
	leader, change := m.leader(region), &storagepb.RegionChange{RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion}
	if leader == nil {
		return
	}
	node := region.Replicas[slices.IndexFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool { return r.ReplicaId == leader.id })].NodeId
	other := region.Replicas[m.random.IntN(len(region.Replicas))]
	switch have := m.disks[other.NodeId][region.RegionId]; {
	case !have.has(region.ConfVersion):
		return
	case !other.InSync:
		have.rows, have.log = slices.Clone(leader.rows), leader.log
		set := &storagepb.SetInSync{Incarnation: m.incarnation(node)}
		for _, r := range region.Replicas {
			if r.InSync || r == other {
				set.ReplicaIds = append(set.ReplicaIds, r.ReplicaId)
			}
		}
		change.Change = &storagepb.RegionChange_SetInSync{SetInSync: set}
	case m.step != release || m.random.IntN(3) == 0:
		change.Change, node = &storagepb.RegionChange_Elect{Elect: &storagepb.ElectReplica{ReplicaId: other.ReplicaId}}, other.NodeId
	case len(region.Replicas) > m.replicas:
		change.Change = &storagepb.RegionChange_RemoveReplica{RemoveReplica: &storagepb.RemoveReplica{ReplicaId: other.ReplicaId}}
	default:
		to := 1 + m.random.Uint64N(modelNodes)
		change.Change = &storagepb.RegionChange_AddReplica{AddReplica: &storagepb.AddReplica{NodeId: to, Incarnation: m.incarnation(to)}}
	}
	m.note("change %v", change)
	m.check(m.propose(storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{change}}))
	m.beat(node, 100)
}

func (m *model) incarnation(node uint64) uint64 {
	registration, _ := heartbeat.Registration(m.state.View(), metasrv.NodeID(node))
	return uint64(registration.Incarnation)
}
