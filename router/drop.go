package router

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// dropTable moves a PUBLIC table to RETAINED or DROPPING, and frees its name. The result has the
// route from before the command.
func (a *applier) dropTable(tx state.Tx, cmd *storagepb.DropTable) (*storagepb.TableResult, error) {
	record, err := Find(tx, catalog.NameOf(cmd.Name))
	if err != nil {
		return nil, err
	}
	if err := catalog.CheckID(record.Table, cmd.TableId); err != nil {
		return nil, err
	}
	settings, err := config.Of(tx)
	if err != nil {
		return nil, err
	}
	switch id := metasrv.TableID(record.Table.Id); {
	case cmd.Retain && mayHaveAnotherName(tx, id):
		catalog.Retain(tx, record.Table, cmd.WallTimeMs, 0)
		catalog.RetainIndefinitely(tx, record.Table)
		err = a.fenceClients(tx, id)
	case cmd.Retain && settings.DropRetentionMs > 0:
		catalog.Retain(tx, record.Table, cmd.WallTimeMs, settings.DropRetentionMs)
		err = a.fenceClients(tx, id)
	default:
		err = a.dropReplicas(tx, record.Table)
	}
	return newTableResult(record), err
}

// mayHaveAnotherName reports whether only an unconfirmed backup says which name a table has. It may
// have been renamed since, and the caller may mean a later table.
func mayHaveAnotherName(v state.View, id metasrv.TableID) bool {
	return v.ClusterVersion() >= catalog.TableIdentityMinVersion && machine.QuarantineRecord(v) != nil && IsTableUnreconciled(v, id)
}

// dropReplicas moves a table to DROPPING. Replicas on removed nodes are marked as dropped
// immediately.
func (a *applier) dropReplicas(tx state.Tx, table *storagepb.TableRecord) error {
	catalog.Retire(tx, table, metasrvpb.TableState_TABLE_STATE_DROPPING, "dropped")
	deleteBackupRoute(tx, metasrv.TableID(table.Id))
	return a.markDroppedOnRemovedNodes(tx, metasrv.TableID(table.Id))
}

// markDroppedOnRemovedNodes marks the table's replicas on unregistered nodes as dropped, because
// these nodes will never confirm the drop. The table must be ABORTING or DROPPING.
func (a *applier) markDroppedOnRemovedNodes(tx state.Tx, id metasrv.TableID) error {
	registered := a.registered.cached(tx)
	return markDroppedOnNodes(tx, id, func(node uint64) bool {
		_, is := registered(metasrv.NodeID(node))
		return !is
	})
}

// confirmDropped records that nodes have deleted replicas of aborted or dropped tables. A table's
// records are removed with its last replica. It ignores replicas that are unknown, on another node
// or still in use, because the report may be stale. Only a node's current incarnation can confirm:
// others are skipped in cmd.Nodes, and are otherwise refused.
func (a *applier) confirmDropped(tx state.Tx, cmd *storagepb.ConfirmDropped) (*storagepb.TableResult, error) {
	if len(cmd.PurgedTableIds) > 0 {
		confirmPurged(tx, cmd.PurgedTableIds)
		return &storagepb.TableResult{}, nil
	}
	nodes := cmd.Nodes
	if len(nodes) == 0 {
		nodes = []*storagepb.NodeDrops{{NodeId: cmd.NodeId, Incarnation: cmd.Incarnation, Replicas: cmd.Replicas}}
	}
	var tables []metasrv.TableID // the keys of gone, in deterministic order
	gone := make(map[metasrv.TableID]map[replicaOnNode]bool)
	for _, node := range nodes {
		if err := a.checkConfirmingNode(tx, node); err != nil {
			if len(cmd.Nodes) == 0 {
				return nil, err
			}
			continue
		}
		for _, r := range node.Replicas {
			id := metasrv.RegionID(r.RegionId).Table()
			if gone[id] == nil {
				gone[id] = make(map[replicaOnNode]bool)
				tables = append(tables, id)
			}
			gone[id][replicaOnNode{r.RegionId, r.ReplicaId, node.NodeId}] = true
		}
	}
	for _, id := range tables {
		if err := markDropped(tx, id, gone[id]); err != nil {
			return nil, err
		}
	}
	return &storagepb.TableResult{}, nil
}

// checkConfirmingNode returns ErrNodeNotFound or ErrStaleIncarnation unless drops comes from the
// node's current incarnation.
func (a *applier) checkConfirmingNode(v state.View, drops *storagepb.NodeDrops) error {
	current, ok := a.registered(v, metasrv.NodeID(drops.NodeId))
	if !ok {
		return metasrv.ErrNodeNotFound.With("node %d is not registered", drops.NodeId)
	}
	if uint64(current.Incarnation) != drops.Incarnation {
		return metasrv.ErrStaleIncarnation.With("node %d has incarnation %d, not %d", drops.NodeId, current.Incarnation, drops.Incarnation)
	}
	return nil
}

// replicaOnNode identifies a replica together with its node.
type replicaOnNode struct{ region, replica, node uint64 }

// replicaKey identifies a replica by its region and its replica id.
type replicaKey struct {
	region  metasrv.RegionID
	replica metasrv.ReplicaID
}

func replicaKeyOf(region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord) replicaKey {
	return replicaKey{metasrv.RegionID(region.RegionId), metasrv.ReplicaID(replica.ReplicaId)}
}

// markDropped records the deletion of the given replicas of an ABORTING or DROPPING table. It
// ignores other tables. Once all replicas are dropped, it removes the table, unless that is left to
// confirmPurged.
func markDropped(tx state.Tx, id metasrv.TableID, gone map[replicaOnNode]bool) error {
	table, err := catalog.GetTable(tx, id)
	if isNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if !isAbortingOrDropping(table.State) {
		return nil
	}
	route, err := Route(tx, id)
	if err != nil {
		return err
	}
	changed, left := false, false
	for region, replica := range allReplicas(route) {
		if !replica.Dropped && gone[replicaOnNode{region.RegionId, replica.ReplicaId, replica.NodeId}] {
			replica.Dropped, changed = true, true
		}
		left = left || !replica.Dropped
	}
	switch {
	case !left && !IsShared(route):
		removeTable(tx, id)
	case changed:
		putRoute(tx, route)
	}
	return nil
}

// isAbortingOrDropping reports whether s is ABORTING or DROPPING, in which a table only awaits the
// deletion of its replicas.
func isAbortingOrDropping(s metasrvpb.TableState) bool {
	return s == metasrvpb.TableState_TABLE_STATE_ABORTING || s == metasrvpb.TableState_TABLE_STATE_DROPPING
}
