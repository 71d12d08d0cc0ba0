package client

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// maxDescriptionBytes is the size at which a heartbeat stops adding table descriptions.
const maxDescriptionBytes = 1 << 20

// ReplicaDescription is the metadata that a datanode persists with a replica. metasrv uses it to
// rebuild tables and routes after a restore. HeartbeatTask doesn't modify the messages.
type ReplicaDescription struct {
	// Table is the table definition that the replica was created with: TableRoute.table from
	// Router.Create, or AddLearner.table. Without it, a restore can't recover a table created after
	// the backup. It must have the name and the schema of the last SetSchema.
	Table *metasrvpb.Table
	// Config is the region configuration from the replica's last executed instruction. Without it,
	// a region that changed after the backup is restored only once all datanodes have reported. A
	// region leader must persist Config before replicating to a new replica, or a restore may lose
	// rows.
	Config *metasrvpb.RegionConfig
}

// queueDescribeRequests records which tables the next heartbeat must describe.
func (s *heartbeatStream) queueDescribeRequests(response *metasrvpb.HeartbeatResponse) {
	if questions := response.GetDescribe(); len(questions) > 0 && s.task.cfg.Describe != nil {
		s.toDescribe.Store(&questions)
		s.task.Beat()
	}
}

// addTableDescriptions adds to request the table descriptions that metasrv has asked for after a
// restore.
func (s *heartbeatStream) addTableDescriptions(ctx context.Context, request *metasrvpb.HeartbeatRequest, stats []*metasrvpb.RegionStat) {
	questions := s.toDescribe.Swap(nil)
	if questions == nil {
		return
	}
	byTable := make(map[uint64][]*metasrvpb.RegionStat, len(*questions))
	for _, q := range *questions {
		byTable[q.GetTableId()] = nil
	}
	for _, stat := range stats {
		table := uint64(metasrv.RegionID(stat.GetRegionId()).Table())
		if replicas, asked := byTable[table]; asked {
			byTable[table] = append(replicas, stat)
		}
	}
	size := 0
	for _, q := range *questions {
		description := s.task.describeTable(ctx, q, byTable[q.GetTableId()])
		request.Descriptions = append(request.Descriptions, description)
		if size += proto.Size(description); size > maxDescriptionBytes {
			return
		}
	}
}

func (t *HeartbeatTask) describeTable(ctx context.Context, q *metasrvpb.DescribeTable, replicas []*metasrvpb.RegionStat) *metasrvpb.TableDescription {
	table := &metasrvpb.TableDescription{TableId: q.GetTableId()}
	for _, stat := range replicas {
		region := metasrv.RegionID(stat.GetRegionId())
		stored := t.cfg.Describe(ctx, region, metasrv.ReplicaID(stat.GetReplicaId()))
		if q.GetDefinition() && (table.Definition == nil || stored.Table.GetSchema().GetVersion() > table.Definition.GetSchema().GetVersion()) {
			table.Definition = stored.Table
		}
		if stored.Config != nil {
			replica := &metasrvpb.ReplicaDescription{ReplicaId: stat.GetReplicaId(), Config: stored.Config}
			replica.RequestedReplicaIds, replica.InSyncFinal = t.cfg.Keeper.inSyncAdditionsSince(region, stored.Config)
			// A table without a state is known only from a SetSchema, and lacks its rule.
			if stored.Config.Lineage == nil && stored.Table.GetState() != metasrvpb.TableState_TABLE_STATE_UNSPECIFIED {
				replica.Keys = partition.KeysOf(stored.Table.PartitionRule, region.Number())
			}
			table.Replicas = append(table.Replicas, replica)
		}
	}
	return table
}

// recordInSyncRequest remembers the replicas in a requested in-sync set, for inSyncAdditionsSince.
// k may be nil.
func (k *RegionKeeper) recordInSyncRequest(change *metasrvpb.InSyncChange) {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if l := k.leadershipOf(metasrv.RegionID(change.GetRegionId())); l != nil {
		if l.inSyncRequested == nil {
			l.inSyncRequested = map[uint64]uint64{}
		}
		for _, id := range change.GetInSyncReplicaIds() {
			l.inSyncRequested[id] = max(l.inSyncRequested[id], change.GetConfVersion())
		}
	}
}

// inSyncAdditionsSince returns the replicas that may have joined region's in-sync set since config.
// Only the region leader requests such additions, so known is true only if this node leads in
// config's epoch. The node must also have been granted a lease, which proves that it has seen the
// additions from before a restart. k may be nil.
func (k *RegionKeeper) inSyncAdditionsSince(region metasrv.RegionID, config *metasrvpb.RegionConfig) (ids []uint64, known bool) {
	if k == nil {
		return nil, false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	l := k.leadershipOf(region)
	if l == nil || l.epoch != config.GetLeaderEpoch() || l.leaseExpiry.Load() == 0 {
		return nil, false
	}
	for id, version := range l.inSyncRequested {
		if version >= config.GetConfVersion() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids, true
}
