package router

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/backuplog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// commitTable makes a table PUBLIC. The token identifies the creation, so repeating the commit of a
// PUBLIC table succeeds and changes nothing.
func (a *applier) commitTable(tx state.Tx, cmd *storagepb.CommitTable) (proto.Message, error) {
	table, err := tableByToken(tx, metasrv.TableID(cmd.TableId), cmd.CreationToken)
	if err != nil {
		return nil, err
	}
	switch table.State {
	case metasrvpb.TableState_TABLE_STATE_PUBLIC:
		record, err := withRoute(tx, table)
		return newTableResult(record), err
	case metasrvpb.TableState_TABLE_STATE_CREATING:
	default:
		return nil, creationEndedError(table)
	}
	route, err := a.plannedRoute(tx, table)
	if err != nil {
		return nil, err
	}
	if !IsShared(route) || len(cmd.Replicas) > 0 { // an engine may need no creation
		if err := a.checkReplicasCreated(tx, route, cmd.Replicas); err != nil {
			return nil, err
		}
	}
	if err := catalog.Publish(tx, table, cmd.Schema); err != nil {
		return nil, err
	}
	for _, region := range route.Regions {
		region.ConfVersion++
		if IsShared(route) {
			region.LeaderEpoch++ // so the owner stores the committed definition before it opens the region
		}
		for _, replica := range region.Replicas {
			replica.InSync = true
		}
	}
	route.RouteVersion++
	deleteBackupRoute(tx, metasrv.TableID(table.Id))
	return &lazyTableResult{table: table, route: putRoute(tx, route)}, nil
}

// checkReplicasCreated returns ErrReplicaNotCreated unless created lists every planned replica, and
// no node has restarted since the plan. A restarted node may have lost its new replicas. A restore
// takes too long to begin again, so there the node's new process may confirm a replica.
func (a *applier) checkReplicasCreated(v state.View, route *storagepb.RouteRecord, created []*storagepb.CommittedReplica) error {
	restore, err := backuplog.Restore(v, metasrv.TableID(route.TableId))
	if err != nil {
		return err
	}
	confirmed := newCreatedReplicas(created)
	registered := a.registered.cached(v)
	for region, replica := range allReplicas(route) {
		current, ok := registered(metasrv.NodeID(replica.NodeId))
		creator := replica.PlannedIncarnation
		if restore != nil && ok {
			creator = uint64(current.Incarnation)
		}
		if err := checkReplica(region, replica, creator, confirmed.consume(replica.ReplicaId), current, ok); err != nil {
			return err
		}
	}
	if i := confirmed.firstUnused(); i >= 0 {
		return metasrv.InvalidArgument(fmt.Sprintf("replicas[%d].replica_id", i), "%d is not a replica of table %d", created[i].ReplicaId, route.TableId)
	}
	return nil
}

// createdReplicas is an index, by replica id, of the replicas in a CommitTable command. A lookup
// removes the entry that it finds.
type createdReplicas struct {
	list []*storagepb.CommittedReplica
	// next is the cursor into list while lookups arrive in order. After the first out-of-order
	// lookup, byID indexes the remaining entries.
	next int
	byID map[uint64]*storagepb.CommittedReplica
}

func newCreatedReplicas(list []*storagepb.CommittedReplica) *createdReplicas {
	c := &createdReplicas{list: list}
	for i := 1; i < len(list); i++ {
		if list[i-1].ReplicaId >= list[i].ReplicaId {
			c.buildIndex() // an id may occur twice; then the last entry counts
			break
		}
	}
	return c
}

func (c *createdReplicas) buildIndex() {
	c.byID = make(map[uint64]*storagepb.CommittedReplica, len(c.list))
	for _, r := range c.list[c.next:] {
		c.byID[r.ReplicaId] = r
	}
}

// consume returns the entry with the given replica id and marks it as used, or returns nil. It
// tries the next entry first, because routes and commits usually list replicas in the same order.
func (c *createdReplicas) consume(id uint64) *storagepb.CommittedReplica {
	if c.byID == nil {
		if c.next < len(c.list) && c.list[c.next].ReplicaId == id {
			c.next++
			return c.list[c.next-1]
		}
		c.buildIndex()
	}
	r := c.byID[id]
	delete(c.byID, id)
	return r
}

// firstUnused returns the index of the first unconsumed entry, or -1.
func (c *createdReplicas) firstUnused() int {
	for i := c.next; i < len(c.list); i++ {
		if c.byID == nil || c.byID[c.list[i].ReplicaId] != nil {
			return i
		}
	}
	return -1
}

// checkReplica checks that one replica was created as planned, by the incarnation creator. current
// is the registration of its node.
func checkReplica(
	region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord, creator uint64,
	created *storagepb.CommittedReplica, current metasrv.Registration, registered bool,
) error {
	refuse := func(format string, args ...any) error {
		return metasrv.ErrReplicaNotCreated.With("replica %d of region %s on node %d: %s",
			replica.ReplicaId, metasrv.RegionID(region.RegionId), replica.NodeId, fmt.Sprintf(format, args...))
	}
	switch {
	case created == nil:
		return refuse("the request does not list it as created")
	case created.RegionId != region.RegionId:
		return refuse("it was created as a replica of region %s", metasrv.RegionID(created.RegionId))
	case created.NodeId != replica.NodeId:
		return refuse("it was created on node %d", created.NodeId)
	case created.Incarnation != creator:
		return refuse("it was created by incarnation %d, but planned for incarnation %d", created.Incarnation, creator)
	case !registered:
		return refuse("the node is no longer registered")
	case uint64(current.Incarnation) != creator:
		return refuse("the node has registered again (its incarnation is %d, but the replica was planned for %d)", current.Incarnation, creator)
	case isLost(replica, current, registered):
		return refuse("the node has other storage now")
	}
	return nil
}

// abortTable aborts the creation of a table in the state CREATING. Like commitTable, it is
// idempotent.
func (a *applier) abortTable(tx state.Tx, cmd *storagepb.AbortTable) (*storagepb.TableResult, error) {
	table, err := tableByToken(tx, metasrv.TableID(cmd.TableId), cmd.CreationToken)
	if err != nil {
		return nil, err
	}
	record, err := withRoute(tx, table)
	if err != nil {
		return nil, err
	}
	switch record.Table.State {
	case metasrvpb.TableState_TABLE_STATE_ABORTING:
		return newTableResult(record), nil
	case metasrvpb.TableState_TABLE_STATE_CREATING:
	default:
		return nil, creationEndedError(record.Table)
	}
	catalog.Retire(tx, record.Table, metasrvpb.TableState_TABLE_STATE_ABORTING, cmd.Reason)
	deleteBackupRoute(tx, metasrv.TableID(table.Id))
	return newTableResult(record), a.markDroppedOnRemovedNodes(tx, metasrv.TableID(record.Table.Id))
}

func isNotFound(err error) bool { return errors.Is(err, metasrv.ErrTableNotFound) }
