package shared

import (
	"context"
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// runStoreTask executes a task of metasrv, which has no access to the store.
func (n *Node[R]) runStoreTask(ctx context.Context, task *metasrvpb.StoreTask) (*metasrvpb.StoreTaskResult, error) {
	if err := n.checkRegistered(); err != nil {
		return nil, err
	}
	switch t := task.GetTask().(type) {
	case *metasrvpb.StoreTask_PurgeTable_:
		return nil, n.purge(ctx, metasrv.TableID(t.PurgeTable.GetTableId()))
	case *metasrvpb.StoreTask_ListTables_:
		if n.catalog == nil {
			return &metasrvpb.StoreTaskResult{NoDefinitions: true}, nil
		}
		tables, err := n.catalog.list(ctx, metasrv.TableID(t.ListTables.GetAfterTableId()))
		return &metasrvpb.StoreTaskResult{Tables: tables}, err
	case *metasrvpb.StoreTask_PrepareMove_:
		return nil, n.prepareMove(ctx, t.PrepareMove)
	case *metasrvpb.StoreTask_PreloadRegion_:
		return nil, n.preload(ctx, t.PreloadRegion)
	case *metasrvpb.StoreTask_RecoverRegion_:
		damage, err := n.recoverRegion(ctx, t.RecoverRegion)
		return &metasrvpb.StoreTaskResult{Damage: damage}, err
	}
	return nil, errors.New("this datanode doesn't know the task")
}

// prepareMove runs like a request of the region.
func (n *Node[R]) prepareMove(ctx context.Context, task *metasrvpb.StoreTask_PrepareMove) error {
	region := metasrv.RegionID(task.GetRegionId())
	o := n.lookup(region)
	if o == nil || o.epoch.Load() != task.GetLeaderEpoch() {
		return fmt.Errorf("region %s is not on this datanode in epoch %d", region, task.GetLeaderEpoch())
	}
	return o.handle(ctx, func(ctx context.Context, o *opening[R]) error {
		if preparer, ok := any(o.region).(MovePreparer); ok && !o.isRetained() {
			return preparer.PrepareMove(ctx, task.GetRepair())
		}
		return nil
	})
}

func (n *Node[R]) preload(ctx context.Context, task *metasrvpb.StoreTask_PreloadRegion) error {
	info, err := n.replicaInfo(task.GetTable(), metasrv.RegionID(task.GetRegionId()), 0, task.GetLeaderEpoch())
	preloader, ok := n.engine.(Preloader)
	if err != nil || !ok || info.Table.GetState() == metasrvpb.TableState_TABLE_STATE_RETAINED {
		return err
	}
	return preloader.Preload(ctx, info)
}

func (n *Node[R]) recoverRegion(ctx context.Context, task *metasrvpb.StoreTask_RecoverRegion) (*metasrvpb.StoreDamage, error) {
	recoverer, ok := n.engine.(Recoverer)
	if !ok {
		return nil, errors.New("the engine of this datanode can't recover a region")
	}
	info, err := n.replicaInfo(task.GetTable(), metasrv.RegionID(task.GetRegionId()), 0, task.GetLeaderEpoch())
	if err != nil {
		return nil, err
	}
	if err := n.catalog.checkNotPurged(ctx, info.Region.Table()); err != nil {
		return nil, err
	}
	info.Watermark = datanode.Position{Epoch: task.GetWatermarkEpoch(), Seq: task.GetWatermarkSequence()}
	return recoverer.Recover(ctx, info, task)
}

// IsPurged reports whether a table has a tombstone. That precedes each call of Engine.Purge.
func (n *Node[R]) IsPurged(ctx context.Context, table metasrv.TableID) (bool, error) {
	err := n.catalog.checkNotPurged(ctx, table)
	if errors.Is(err, metasrv.ErrTableNotFound) {
		return true, nil
	}
	return false, err
}

// purge deletes a table. The tombstone comes first, so that no node opens what is left of the
// table. A repeated purge continues where the last one has stopped.
func (n *Node[R]) purge(ctx context.Context, table metasrv.TableID) error {
	if err := n.purgeSlots.Acquire(ctx, 1); err != nil {
		return err
	}
	defer n.purgeSlots.Release(1)
	if err := n.catalog.addTombstone(ctx, table); err != nil {
		return fmt.Errorf("store the tombstone of table %s: %w", table, err)
	}
	n.closeTable(ctx, table)
	info := tableInfo(n.clusterID(), table)
	err := n.engine.Purge(ctx, info)
	if err == nil {
		err = n.catalog.deleteTable(ctx, info)
	}
	if err != nil {
		return fmt.Errorf("purge table %s: %w", table, err)
	}
	n.cfg.Logger.Info("table purged", "table_id", table)
	return nil
}

// closeTable drops the local regions of a table, and waits up to closeTimeout for the engine.
func (n *Node[R]) closeTable(ctx context.Context, table metasrv.TableID) {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	var closing []*opening[R]
	for _, o := range n.openings() {
		if o.info.Region.Table() == table {
			n.dropOpening(o)
			closing = append(closing, o)
		}
	}
	for _, o := range closing {
		select {
		case <-o.closed:
		case <-ctx.Done():
		}
	}
}
