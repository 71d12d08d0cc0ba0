package restore

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
)

// modelReplica is what a datanode of the model has stored for a region. A row is its key.
type modelReplica struct {
	id     uint64
	table  *metasrvpb.Table
	config *metasrvpb.RegionConfig
	rows   []int64
	log    [2]uint64
	// filled has the log ends of the sources that a target has copied.
	filled [][2]uint64
}

// has reports whether r, which may be nil, has stored a conf_version.
func (r *modelReplica) has(conf uint64) bool { return r != nil && r.config.ConfVersion == conf }

// Table returns the report of a node.
func (m *model) Table(node metasrv.NodeID, _ metasrv.Incarnation, _ metasrv.TableID) (heartbeat.TableReport, bool) {
	report, disk := heartbeat.TableReport{Describes: true}, m.disks[uint64(node)]
	description := &metasrvpb.TableDescription{}
	for _, id := range slices.Sorted(maps.Keys(disk)) {
		r, role := disk[id], metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
		if own := findReplicaConfig(r.config, r.id); own == nil || own.Learner {
			role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
		} else if r.config.LeaderReplicaId == r.id {
			role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
		}
		report.Replicas = append(report.Replicas, heartbeat.RegionReport{
			Region: metasrv.RegionID(id), Replica: metasrv.ReplicaID(r.id), Role: role, LeaderEpoch: r.config.LeaderEpoch, ConfVersion: r.config.ConfVersion,
			LogEpoch: r.log[0], LogSequence: r.log[1], Rows: uint64(len(r.rows)),
		})
		// The leader vouches for its in-sync set, because it stores each change at once.
		d := &metasrvpb.ReplicaDescription{ReplicaId: r.id, Config: r.config, InSyncFinal: r.config.LeaderReplicaId == r.id}
		if r.config.Lineage == nil {
			d.Keys = partition.KeysOf(r.table.PartitionRule, metasrv.RegionID(id).Number())
		}
		description.Definition, description.Replicas = r.table, append(description.Replicas, d)
	}
	if m.asked[node] {
		report.Description = description
	}
	return report, true
}

// beat lets a node execute the instructions for its report, each with a probability in percent.
func (m *model) beat(node uint64, percent int) {
	id, view := metasrv.NodeID(node), m.state.View()
	report, _ := m.Table(id, 0, modelTable)
	registration, _ := heartbeat.Registration(view, id)
	reporter := heartbeat.Reporter{Node: id, StorageGeneration: registration.StorageGeneration, KeepsLeases: true}
	result, err := router.CompareReport(view, reporter, modelTable, report.Replicas, metasrv.NodeID.String)
	m.check(err)
	for _, i := range result.Instructions {
		if m.random.IntN(100) < percent {
			m.execute(node, i)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(m.disks[node])) {
		for _, target := range m.disks[node][id].config.Lineage.GetTargets() {
			m.fill(node, target)
		}
	}
}

func (m *model) execute(node uint64, i *metasrvpb.Instruction) {
	disk := m.disks[node]
	if drop := i.GetDropRegion(); drop != nil {
		m.note("node %d drops %s", node, metasrv.RegionID(drop.RegionId))
		delete(disk, drop.RegionId)
	}
	if add := i.GetAddLearner(); add != nil && disk[add.Config.RegionId] == nil {
		disk[add.Config.RegionId] = &modelReplica{id: add.ReplicaId, table: add.Table, config: add.Config}
	}
	for _, config := range []*metasrvpb.RegionConfig{i.GetPromoteRegion().GetConfig(), i.GetDemoteRegion().GetConfig(), i.GetCatchUpRegion().GetConfig()} {
		if config == nil {
			continue
		}
		m.note("node %d stores version %d of %s", node, config.ConfVersion, metasrv.RegionID(config.RegionId))
		r := disk[config.RegionId]
		if r.config.Lineage.GetFilling() && !config.Lineage.Truncated {
			if !slices.EqualFunc(r.filled, config.Lineage.Sources, func(end [2]uint64, s *metasrvpb.SourceRegion) bool {
				return end == [2]uint64{s.LogEpoch, s.LogSequence}
			}) {
				m.fail("node %d has filled up to %v, but gets %v", node, r.filled, config)
			}
			r.log = [2]uint64{1, 1}
		}
		r.config = config
	}
	// A truncation takes effect when its first region leader begins.
	if l := i.GetPromoteRegion().GetConfig().GetLineage(); l.GetTruncated() && !m.truncations[l.Generation] {
		m.truncations[l.Generation], m.rows = true, nil
	}
}

// fill creates the replica of target on a node, and copies its rows.
func (m *model) fill(node uint64, target *metasrvpb.TargetRegion) {
	disk, lineage := m.disks[node], router.SettledLineage(target.Lineage)
	lineage.Filling = true
	r := &modelReplica{id: uint64(router.TargetReplicaOn(target, node)), config: &metasrvpb.RegionConfig{LeaderEpoch: 1, ConfVersion: 1, Lineage: lineage}}
	if old := disk[target.RegionId]; old != nil && (old.id != r.id || !old.has(1)) {
		return
	}
	for _, s := range lineage.Sources {
		source := disk[s.RegionId]
		if source == nil {
			return
		}
		if r.table, r.filled = source.table, append(r.filled, source.log); !lineage.Truncated {
			r.rows = append(r.rows, m.within(lineage.Keys, source.rows)...)
		}
	}
	disk[target.RegionId] = r
}

// within returns the rows that belong to keys, in ascending order.
func (m *model) within(keys *metasrvpb.RegionKeys, rows []int64) []int64 {
	k, err := partition.NewKeys(keys, modelSchema())
	m.check(err)
	return slices.DeleteFunc(slices.Sorted(slices.Values(rows)), func(row int64) bool {
		contained, err := k.Contains([]partition.Value{partition.Int64(row)}[:len(k.Columns())]...)
		m.check(err)
		return !contained
	})
}
