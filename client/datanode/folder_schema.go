package datanode

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// SchemaReplica is a Replica whose table can be changed. Its node has ABILITY_ALTER.
type SchemaReplica interface {
	// SetTable is like SchemaStore.SetTable, but the Node has stored table already. After a crash
	// during the call, the replica is opened with it.
	SetTable(table *metasrvpb.Table) error
}

// CheckSchema is like Manager.CheckSchema.
func (n *Node[R]) CheckSchema(ctx context.Context, route *Route) error {
	return n.manager.CheckSchema(ctx, route)
}

func (s *folderStore[R]) SetTable(_ context.Context, region metasrv.RegionID, table *metasrvpb.Table) error {
	r := s.get(region)
	replica, ok := Replica(r.replica).(SchemaReplica)
	if !ok {
		return errors.New("this datanode can't change tables")
	}
	state := *r.state.Load()
	state.Table = table
	if err := s.save(r, state); err != nil {
		return s.probeAfter(err)
	}
	if err := replica.SetTable(table); err != nil {
		return s.probeAfter(errors.Join(err, s.save(r, *r.state.Load())))
	}
	r.state.Store(&state)
	return nil
}
