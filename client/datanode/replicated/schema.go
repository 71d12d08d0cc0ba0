package replicated

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// SchemaMachine is a StateMachine whose table can be changed. It must take its schema only from
// SetSchema, because ReplicaInfo.Table differs between replicas.
type SchemaMachine interface {
	StateMachine
	// SetSchema converts the state from old to next, at the same place in the log on each replica.
	// schema.Positions maps the columns. In the first call old is nil. That call comes before the
	// first request, or before the Restore of a snapshot that was taken under next.
	//
	// If a program gains this method, the first call may find restored data. Column.OriginalName
	// has the names of its columns.
	SetSchema(old, next *metasrvpb.TableSchema)
}

// missingAbilities returns the abilities that the type replica has, but M lacks.
func missingAbilities[M StateMachine]() (missing metasrvpb.AbilitySet) {
	if !implements[M, SchemaMachine]() {
		missing |= metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_ALTER)
	}
	if !implements[M, Splitter]() {
		missing |= metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_REPARTITION)
	}
	return missing
}

func implements[M, I any]() bool {
	var zero M
	_, ok := any(zero).(I)
	return ok
}

// SetTable implements datanode.SchemaReplica. The schema reaches the state machine through the log,
// because heartbeats reach the replicas at different times.
func (r *replica) SetTable(table *metasrvpb.Table) error {
	r.table.Store(table)
	return nil
}

// logSchema makes the state machine of a region leader catch up with the replica's schema.
func (s *service) logSchema(ctx context.Context, route *datanode.Route) error {
	if !s.takesSchemas {
		return nil
	}
	if err := s.node.CheckSchema(ctx, route); err != nil {
		return err
	}
	r, err := s.node.Lookup(route)
	if err != nil || !r.lacksSchema(r.table.Load().GetSchema()) {
		return err
	}
	var end datanode.Position
	err = s.node.Write(ctx, route, func(r *replica, epoch uint64) (int, error) {
		entry := &datanodepb.Entry{Epoch: epoch, Schema: r.table.Load().GetSchema(), TimeMs: time.Now().UnixMilli()}
		if r.schemaEntry.GetEpoch() != epoch || r.schemaEntry.GetSchema() != entry.Schema {
			if err := r.log.replaceAfter(r.LogEnd(), []*datanodepb.Entry{entry}); err != nil {
				return 0, err
			}
		}
		r.schemaEntry, end = entry, r.LogEnd()
		return 0, nil
	})
	if err != nil {
		return err
	}
	return r.applyThrough(end)
}

func (r *replica) lacksSchema(next *metasrvpb.TableSchema) bool {
	old := r.schema.Load()
	return next != nil && (old == nil || old.Version < next.Version)
}

// applySchema gives the state machine next, if that is newer. r.mu is held.
func (r *replica) applySchema(next *metasrvpb.TableSchema) {
	if !r.lacksSchema(next) {
		return
	}
	if machine, ok := r.machine.(SchemaMachine); ok {
		machine.SetSchema(r.schema.Load(), next)
	}
	r.schema.Store(next)
}

// serves reports whether the state machine understands a request with the given schema version. A
// newer schema may have overtaken the request in the queue. r.mu is held.
func (r *replica) serves(version uint64) bool { return schema.Serves(r.schema.Load(), version) }
