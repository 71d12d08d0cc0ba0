package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// schemaRefreshTimeout is how long a statement waits for metasrv before falling back to the expired
// cached schema list.
const schemaRefreshTimeout = 500 * time.Millisecond

// schemaCache caches the schema list, which the SQL engine needs for every statement. It saves a
// round trip, and keeps cached tables usable while metasrv is unavailable.
type schemaCache struct {
	mu     sync.Mutex
	list   []string
	loaded bool
	// refreshedAt is the start of the list's TTL. A refresh that times out resets it too, so that
	// the stale list is used for another period.
	refreshedAt time.Time
	// unreachable is true from a refresh that timed out until one ends with a response. Meanwhile,
	// no statement waits for a refresh.
	unreachable atomic.Bool
	// generation is incremented whenever this Cluster creates or drops a schema. A list fetched
	// under an older generation is not cached.
	generation int
	// pending is the in-flight ListSchemas RPC, or nil.
	pending *listSchemasCall
	// calls tracks the goroutines that call ListSchemas.
	calls sync.WaitGroup
}

// listSchemasCall is a ListSchemas RPC shared by concurrent callers. list and err are valid after
// done is closed.
type listSchemasCall struct {
	done chan struct{}
	list []string
	err  error
}

// Schemas returns the sorted names of the schemas. The list is at most Config.SchemaAge old. While
// metasrv doesn't respond, the list may be older, and it is read again in the background. Callers
// must not change the list.
func (c *Cluster) Schemas(ctx context.Context) ([]string, error) {
	return c.awaitSchemas(ctx, !c.schemas.unreachable.Load())
}

// awaitSchemas is like Schemas. Unless wait is set, it returns an expired list at once.
func (c *Cluster) awaitSchemas(ctx context.Context, wait bool) ([]string, error) {
	list, known, q := c.cachedSchemas()
	if q == nil || known && !wait {
		return list, nil
	}
	var late <-chan time.Time
	if known {
		timer := time.NewTimer(schemaRefreshTimeout)
		defer timer.Stop()
		late = timer.C
	}
	select {
	case <-ctx.Done():
		return nil, fmt.Errorf("list schemas: %w", context.Cause(ctx))
	case <-late:
	case <-q.done:
		switch {
		case q.err == nil:
			return q.list, nil
		case !known || !isTransient(q.err):
			return nil, fmt.Errorf("list schemas: %w", toReadableError(q.err))
		}
	}
	c.schemas.mu.Lock()
	defer c.schemas.mu.Unlock()
	c.schemas.refreshedAt = time.Now()
	c.schemas.unreachable.Store(true)
	return c.schemas.list, nil
}

// cachedSchemas returns the cached schema list. If the list is expired or missing, it also returns
// the pending ListSchemas call, which it starts if needed.
func (c *Cluster) cachedSchemas() (list []string, known bool, q *listSchemasCall) {
	s := &c.schemas
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loaded && time.Since(s.refreshedAt) < c.cfg.SchemaAge {
		return s.list, true, nil
	}
	if s.pending == nil {
		s.pending = &listSchemasCall{done: make(chan struct{})}
		asked, generation := s.pending, s.generation
		s.calls.Go(func() { c.fetchSchemas(asked, generation) })
	}
	return s.list, s.loaded, s.pending
}

// fetchSchemas calls ListSchemas and completes q. It caches the result only if the cache is still
// at the given generation.
func (c *Cluster) fetchSchemas(q *listSchemasCall, generation int) {
	resp, err := c.catalog.ListSchemas(c.backgroundCtx, &metasrvpb.ListSchemasRequest{CatalogName: metasrv.DefaultCatalog})
	if q.err = err; errors.Is(err, metasrv.ErrCatalogNotFound) {
		q.err = nil // the catalog doesn't exist, so it has no schemas
	}
	for _, schema := range resp.GetSchemas() {
		q.list = append(q.list, schema.GetSchemaName())
	}
	s := &c.schemas
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending == q {
		s.pending = nil
	}
	if q.err == nil || !isTransient(q.err) {
		s.unreachable.Store(false)
	}
	if q.err == nil && s.generation == generation {
		s.list, s.loaded, s.refreshedAt = q.list, true, time.Now()
	}
	close(q.done)
}

// recordChange expires the cache after an attempt to create (exists is true) or drop a schema. If
// err is nil, it also updates the expired list, because that list is still used while metasrv is
// unavailable.
func (s *schemaCache) recordChange(schema string, exists bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.generation++
	s.refreshedAt, s.pending = time.Time{}, nil
	if err != nil {
		return
	}
	s.list = slices.DeleteFunc(slices.Clone(s.list), func(name string) bool { return name == schema })
	if exists {
		s.list = append(s.list, schema)
		slices.Sort(s.list)
	}
}

// CreateSchema creates a schema. It returns metasrv.ErrSchemaExists if there is a schema with the
// same name, ignoring letter case.
func (c *Cluster) CreateSchema(ctx context.Context, schema string) error {
	if exact, err := c.FindSchema(ctx, schema); err == nil && exact != schema {
		return metasrv.ErrSchemaExists.With("schema %s: there is %s, and names that differ by case alone are the same", schema, exact)
	}
	_, err := c.catalog.CreateSchema(ctx, &metasrvpb.CreateSchemaRequest{
		CatalogName: metasrv.DefaultCatalog, SchemaName: schema,
	})
	c.schemas.recordChange(schema, true, err)
	if err != nil {
		return fmt.Errorf("create schema %s: %w", schema, toReadableError(err))
	}
	return nil
}

// DropSchema drops a schema. It returns metasrv.ErrSchemaNotEmpty if the schema has tables.
func (c *Cluster) DropSchema(ctx context.Context, schema string) error {
	_, err := c.catalog.DropSchema(ctx, &metasrvpb.DropSchemaRequest{
		CatalogName: metasrv.DefaultCatalog, SchemaName: schema,
	})
	c.schemas.recordChange(schema, false, err)
	if err != nil {
		return fmt.Errorf("drop schema %s: %w", schema, toReadableError(err))
	}
	return nil
}
