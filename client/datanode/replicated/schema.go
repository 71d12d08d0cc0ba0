package replicated

import (
	"cmp"
	"context"
	"time"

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
	if err == nil && isNewer(r.table.Load().GetSchema(), r.current.Load().schema) {
		_, err = r.appendSchemaEntry(ctx, route, forSchema)
	}
	return err
}

// purpose is why a leader logs its schema. Earlier releases know no other entry that is no write.
type purpose int

const (
	forSchema purpose = iota
	forHash
	forNothing
)

// newSchemaEntry returns an entry that has only the time and the replica's schema.
func (r *replica) newSchemaEntry() *datanodepb.Entry {
	schema := cmp.Or(r.table.Load().GetSchema(), &metasrvpb.TableSchema{})
	return &datanodepb.Entry{Schema: schema, TimeMs: time.Now().UnixMilli()}
}

// appendSchemaEntry appends and applies an entry with the replica's schema.
func (r *replica) appendSchemaEntry(ctx context.Context, route *datanode.Route, why purpose) (datanode.Position, error) {
	return r.appendAsLeader(ctx, route, func(log logWriter) error {
		entry := r.newSchemaEntry()
		if why == forSchema && r.schemaEntry.GetEpoch() == log.epoch && r.schemaEntry.GetSchema() == entry.GetSchema() {
			return nil
		}
		entry.HashState = why == forHash
		if err := log.append(entry); err != nil {
			return err
		}
		r.schemaEntry = entry
		return nil
	})
}

// appendEmptyEntry logs an entry that has only the time and the data version, if the replica leads.
func (r *replica) appendEmptyEntry(ctx context.Context) error {
	state := r.s.node.State(r.info.Region)
	if !state.Leads() {
		return errNoLongerLeads
	}
	route := &datanode.Route{RegionId: uint64(state.Region), ReplicaId: uint64(r.info.ID), LeaderEpoch: state.Epoch}
	_, err := r.appendSchemaEntry(ctx, route, forNothing)
	return err
}

// schemaRank orders schemas. It is 0 for nil.
func schemaRank(s *metasrvpb.TableSchema) uint64 {
	if s == nil {
		return 0
	}
	return s.GetVersion() + 1
}

func isNewer(s, than *metasrvpb.TableSchema) bool { return schemaRank(s) > schemaRank(than) }
