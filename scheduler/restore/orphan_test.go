package restore

import (
	"errors"
	"testing"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// threePartitions returns the definition of a table that the state lacks.
func threePartitions() *metasrvpb.Table {
	return &metasrvpb.Table{
		Id: 2000, TableName: clustertest.TableName("t"),
		Schema: &metasrvpb.TableSchema{
			Columns:    []*metasrvpb.Column{{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_STRING}, {Name: "ts", Type: metasrvpb.DataType_DATA_TYPE_TIMESTAMP}},
			PrimaryKey: []string{"host", "ts"}, TimeIndex: "ts",
		},
		PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: []string{"host"}, Partitions: 3}}},
	}
}

// Without a lineage, the keys of a region are unknown. So a table is adopted only with the region
// numbers of its creation. A guess could route rows to the wrong region.
func TestRenumberedOrphansAreNotAdopted(t *testing.T) {
	for want, numbers := range map[string][]uint32{"": {2, 0, 1}, "its definition doesn't fit its replicas": {3, 0, 9}} {
		var reported []reportedReplica
		for _, number := range numbers {
			reported = append(reported, at(uint64(number+1), 1, 1, func(r *reportedReplica) { r.Region = metasrv.NewRegionID(2000, number) }))
		}
		if got := fillAdoptCommand(&storagepb.RestoreTable{TableId: 2000}, threePartitions(), reported); got != want {
			t.Errorf("regions %d: %q, want %q", numbers, got, want)
		}
	}
}

// A table whose replicas are still being filled from a backup must not become visible. One replica
// with a later configuration proves the commit.
func TestTableFromABackupIsAdoptedOnlyAfterItsCommit(t *testing.T) {
	created := &storagepb.RouteRecord{Regions: []*storagepb.RegionRecord{{LeaderEpoch: 2, ConfVersion: 1}}}
	for _, committed := range []bool{false, true} {
		var reported []reportedReplica
		for number := range uint32(3) {
			reported = append(reported, at(uint64(number+1), 2, 1, func(r *reportedReplica) {
				r.Region = metasrv.NewRegionID(2000, number)
				r.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
				r.Rows = 100
				r.ConfVersion = 1
			}))
		}
		if committed {
			reported[0].Role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
			reported[0].ConfVersion = 2
		}
		if why := fillAdoptCommand(&storagepb.RestoreTable{TableId: 2000}, threePartitions(), reported); (why == "") != committed {
			t.Errorf("committed %t: a state without the table gives %q", committed, why)
		}
		if got := anyReplicaUsed(reported, created); got != committed {
			t.Errorf("committed %t: a state with the creation takes it as committed: %t", committed, got)
		}
	}
}

// RESTORE_TABLES keeps the region ids of its command, and refuses an id that is listed twice.
func TestRestoredRegionsKeepTheirNumbers(t *testing.T) {
	c := clustertest.New(t)
	c.Register(1)
	restore := func(action storagepb.RestoreAction, positions ...uint32) error {
		table := &storagepb.RestoreTable{TableId: 2000, Action: action, Definition: threePartitions()}
		for _, i := range positions {
			table.Regions = append(table.Regions, &storagepb.RegionRecord{
				RegionId: uint64(clustertest.RegionID(2000, i)), LeaderReplicaId: uint64(i + 1),
				Replicas: []*storagepb.ReplicaRecord{{ReplicaId: uint64(i + 1), NodeId: 1, InSync: true}},
			})
		}
		_, err := c.Propose(t.Context(), state.Proposal{
			Kind: storagepb.CommandKind_COMMAND_KIND_RESTORE_TABLES, Payload: &storagepb.RestoreTables{Tables: []*storagepb.RestoreTable{table}},
		})
		return err
	}
	const adopt, elect = storagepb.RestoreAction_RESTORE_ACTION_ADOPT, storagepb.RestoreAction_RESTORE_ACTION_ELECT
	if err := restore(adopt, 0, 1, 0); !errors.Is(err, metasrv.ErrInvalidArgument) {
		t.Errorf("a region that is listed twice: %v", err)
	}
	if err := errors.Join(restore(adopt, 0, 1, 2), restore(elect, 2, 0, 1)); err != nil {
		t.Fatal(err)
	}
	route, err := router.Route(c.View(), 2000)
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint32(3) {
		if r := route.Regions[i]; r.RegionId != uint64(clustertest.RegionID(2000, i)) || r.PartitionNumber != i || r.LeaderReplicaId != uint64(i+1) {
			t.Errorf("position %d has %v", i, r)
		}
	}
}
