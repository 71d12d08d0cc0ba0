package datanode

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// schemaTimeout is how long a request waits for a schema that its sender has got first.
	schemaTimeout = 500 * time.Millisecond
	// schemaWorkers is the number of replicas of one table that store a schema at a time.
	schemaWorkers = 8
)

// ErrSchemaBehind means that a replica lacks the schema that a request names. Retry the request.
var ErrSchemaBehind = &metasrv.Error{Kind: metasrv.KindUnavailable, Reason: "SCHEMA_BEHIND"}

// SchemaStore is a Store whose tables can be changed. Its node has ABILITY_ALTER.
type SchemaStore interface {
	// SetTable durably replaces ReplicaState.Table by a definition with a newer schema. It may skip
	// versions, and runs one at a time with the other changes of the replica. After an error, the
	// replica must keep its schema.
	//
	// Entries of older versions may still arrive from a region leader, so they must name their
	// columns by id.
	SetTable(ctx context.Context, region metasrv.RegionID, table *metasrvpb.Table) error
}

func (s ReplicaState) schemaVersion() uint64 { return s.Table.GetSchema().GetVersion() }

// checkSchema returns nil if the replica can serve a request with the given schema version.
func (s ReplicaState) checkSchema(version uint64) error {
	switch own := s.Table.GetSchema(); {
	case version > schema.Version(own):
		return ErrSchemaBehind.With("region %s has schema version %d, not yet %d", s.Region, schema.Version(own), version)
	case !schema.Serves(own, version):
		return s.invalidRoute(fmt.Sprintf("a column was dropped or renamed after schema version %d", version))
	}
	return nil
}

// CheckSchema returns an InvalidRouteError if a column was dropped or renamed after the schema
// version of route. It waits briefly for a newer version, and then returns ErrSchemaBehind.
//
// Write and Read check by themselves. Any other read must check after it has chosen its schema.
func (m *Manager) CheckSchema(ctx context.Context, route *Route) error {
	state, err := m.Lookup(route)
	if err != nil {
		return err
	}
	return m.awaitSchema(ctx, state, route.GetSchemaVersion())
}

func (m *Manager) awaitSchema(ctx context.Context, state ReplicaState, version uint64) error {
	if version <= schema.Version(state.Table.GetSchema()) {
		return state.checkSchema(version)
	}
	ctx, cancel := context.WithTimeout(ctx, schemaTimeout)
	defer cancel()
	for g := m.region(state.Region); ; {
		changed := g.nextSchema()
		if state = m.state(g.id); version <= state.schemaVersion() || ctx.Err() != nil {
			return state.checkSchema(version)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// nextSchema returns a channel that is closed when the replica has stored another schema. The first
// waiter asks metasrv for it.
func (g *region) nextSchema() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.schemaChanged == nil {
		g.schemaChanged = make(chan struct{})
		g.m.cfg.Heartbeats.Beat()
	}
	return g.schemaChanged
}

// setSchema gives all replicas of a table its schema.
func (m *Manager) setSchema(ctx context.Context, i *metasrvpb.SetSchema) error {
	var workers errgroup.Group
	workers.SetLimit(schemaWorkers)
	for _, id := range m.cfg.Store.Regions() {
		if uint64(id.Table()) == i.GetTableId() {
			workers.Go(func() error {
				return m.withStorage(ctx, id, func(g *region, _ ReplicaState) error { return g.setSchema(ctx, i) })
			})
		}
	}
	return workers.Wait()
}

// setSchema stores the schema of i if it is newer. i may be nil. g.storage is held.
func (g *region) setSchema(ctx context.Context, i *metasrvpb.SetSchema) error {
	state, version := g.m.state(g.id), i.GetSchema().GetVersion()
	if state.ID == 0 || state.Damage != nil || version <= state.schemaVersion() {
		return nil
	}
	err := g.m.storeSchema(ctx, state, i)
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		g.schemaError = strings.ToValidUTF8(err.Error(), "?")
		return fmt.Errorf("region %s: schema version %d: %w", g.id, version, err)
	}
	if g.schemaChanged != nil {
		close(g.schemaChanged)
	}
	g.schemaChanged, g.schemaError = nil, ""
	if l := g.leading.Load(); l != nil {
		table := g.m.state(g.id).Table
		l.step(func() {
			l.table = table
			l.core.SetSchema(table.GetSchema().GetVersion())
		})
	}
	return nil
}

func (m *Manager) storeSchema(ctx context.Context, state ReplicaState, i *metasrvpb.SetSchema) error {
	store, ok := m.cfg.Store.(SchemaStore)
	if !ok || i.GetTableId() != uint64(state.Region.Table()) {
		return metasrv.InvalidArgument("schema", "is of another table, or this datanode can't change tables")
	}
	if err := schema.CheckSuccessor(state.Table.GetSchema(), i.GetSchema()); err != nil {
		return err
	}
	table := cmp.Or(proto.CloneOf(state.Table), &metasrvpb.Table{Id: i.GetTableId()})
	table.TableName, table.Schema, table.SchemaVersion = i.GetTableName(), i.GetSchema(), max(table.SchemaVersion, i.GetSchema().GetVersion())
	return store.SetTable(ctx, state.Region, table)
}

// followSchema stores the schema that a region leader has sent. It fails if the leader's entries
// may have columns that the replica doesn't know. g.storage is held.
func (g *region) followSchema(ctx context.Context, route *Route) error {
	if route.GetSchemaVersion() == 0 {
		return nil
	}
	if err := g.setSchema(ctx, route.GetSchema()); err != nil {
		return err
	}
	if state := g.m.state(g.id); state.schemaVersion() < route.GetSchemaVersion() {
		return state.checkSchema(route.GetSchemaVersion())
	}
	return nil
}

func (g *region) lastSchemaError() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.schemaError
}
