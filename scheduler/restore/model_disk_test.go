package restore

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// A disk is emptied at any step of a repartition, while each region has a complete copy elsewhere.
// After a restore, accepting the loss must give each region a leader with all rows.
func TestRestoreAfterEmptiedDisk(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		m := newModel(t)
		if m.replicas == 1 {
			return
		}
		for range m.random.IntN(300) {
			m.act()
		}
		node := 1 + m.random.Uint64N(modelNodes)
		if len(m.silent) > 0 || !m.isRedundant(node) {
			return
		}
		m.note("the disk of node %d is emptied", node)
		clear(m.disks[node])
		m.acceptsLoss = true
		m.restore()
		clear(m.silent)
		m.reconcile()
		for node := range uint64(modelNodes) {
			m.beat(node+1, 100)
		}
		record := m.record()
		for _, region := range record.Route.Regions {
			if m.leader(region) == nil {
				m.fail("region %d has no leader", region.RegionId)
			}
			m.write(region, partition.KeysOf(record.Table.PartitionRule, region.PartitionNumber))
		}
	})
}

// isRedundant reports whether each region has an in-sync replica on another node. A filling
// replica doesn't count, because it can't prove the switch.
func (m *model) isRedundant(node uint64) bool {
	return !slices.ContainsFunc(m.record().Route.Regions, func(region *storagepb.RegionRecord) bool {
		return !slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool {
			return r.NodeId != node && r.InSync && !m.disks[r.NodeId][region.RegionId].config.Lineage.GetFilling()
		})
	})
}
