package router

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// minVersionForDrop returns the minimum command version that cmd requires, or 0 if any version
// works.
func minVersionForDrop(cmd *storagepb.DropTable) uint32 {
	if cmd.GetTableId() != 0 {
		return catalog.TableIdentityMinVersion
	}
	if cmd.GetRetain() || cmd.GetWallTimeMs() != 0 {
		return config.DropRetentionMinVersion
	}
	return 0
}

// fenceClients elects the leader of each region again. The replicas then store a new configuration,
// and refuse all earlier routes.
func (a *applier) fenceClients(tx state.Tx, id metasrv.TableID) error {
	route, err := Route(tx, id)
	if err != nil {
		return err
	}
	registered := a.registered.cached(tx)
	for _, region := range route.Regions {
		// A node without leases would never learn the epoch. A handover ends in a new epoch anyway.
		node, _ := registered(metasrv.NodeID(replicaOf(region, region.LeaderReplicaId).GetNodeId()))
		if node.KeepsLeases && node.Group == "" && !region.Demoting {
			region.LeaderEpoch++
			region.ConfVersion++
		}
	}
	route.RouteVersion++
	putRoute(tx, route)
	return nil
}

// undropTable moves a table from RETAINED to PUBLIC. Its regions already have leaders.
func (a *applier) undropTable(tx state.Tx, cmd *storagepb.UndropTable) (*storagepb.TableResult, error) {
	table, err := catalog.FindRetained(tx, cmd.Name, metasrv.TableID(cmd.TableId))
	if err != nil {
		return nil, err
	}
	id := metasrv.TableID(table.Id)
	if tx.ClusterVersion() >= catalog.TableIdentityMinVersion { // clears RegionConfig.table_retained
		if err := a.fenceClients(tx, id); err != nil {
			return nil, err
		}
	}
	return a.redefine(tx, id, func() (*storagepb.TableResult, error) {
		return &storagepb.TableResult{Table: table}, catalog.Undrop(tx, table, cmd.NewTableName, cmd.WallTimeMs)
	})
}

// purgeTable moves a table from RETAINED to DROPPING.
func (a *applier) purgeTable(tx state.Tx, cmd *storagepb.PurgeTable) (*storagepb.TableResult, error) {
	table, err := catalog.FindRetained(tx, cmd.Name, metasrv.TableID(cmd.TableId))
	if err != nil {
		return nil, err
	}
	// The table may have been undropped and dropped again since the command was planned.
	if cmd.IfExpired && uint64(tx.Now()) < table.RetentionDeadlineMs {
		return nil, metasrv.ErrTableNotFound.With("the retention of table %d has not ended", table.Id)
	}
	return &storagepb.TableResult{Table: table}, a.dropReplicas(tx, table)
}

// MaintainedRoute returns the stored route of a PUBLIC or RETAINED table, nil if there is none.
func MaintainedRoute(v state.View, id metasrv.TableID) []byte {
	if !catalog.IsMaintained(tableState(v, id)) {
		return nil
	}
	return routeValue(v, id)
}
