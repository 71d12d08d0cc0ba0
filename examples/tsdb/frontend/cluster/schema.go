package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// schemaRefreshTimeout limits how long a statement waits for metasrv if there is an old list of
// schemas.
const schemaRefreshTimeout = 500 * time.Millisecond

// schemaCache caches the list of schemas. The SQL engine needs the list for every statement. With
// the cache, most statements don't wait for metasrv. Reads and writes of known tables continue
// while metasrv is away.
type schemaCache struct {
	mu    sync.Mutex
	list  []string
	known bool
	// refreshedAt is when the list was read. If metasrv did not respond, it is when the old list
	// was last accepted.
	refreshedAt time.Time
	// changes counts the schemas that were created or dropped by this Cluster. A list that was
	// requested before a change is not cached.
	changes int
	// pending is the current call of ListSchemas, or nil.
	pending *listCall
	// calls has the goroutines that call ListSchemas.
	calls sync.WaitGroup
}

// listCall is a call of ListSchemas. list and err are valid after done is closed.
type listCall struct {
	done chan struct{}
	list []string
	err  error
}

// Schemas returns the sorted names of the schemas. The list is at most Config.SchemaAge old. While
// metasrv doesn't respond, the list may be older, and it is read again in the background. Callers
// must not change the list.
func (c *Cluster) Schemas(ctx context.Context) ([]string, error) {
	list, known, q := c.knownSchemas()
	if q == nil {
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
			return nil, fmt.Errorf("list schemas: %w", readable(q.err))
		}
	}
	c.schemas.mu.Lock()
	defer c.schemas.mu.Unlock()
	c.schemas.refreshedAt = time.Now()
	return c.schemas.list, nil
}

// knownSchemas returns the cached list. If the list is too old or missing, it also returns the
// current call of ListSchemas.
func (c *Cluster) knownSchemas() (list []string, known bool, q *listCall) {
	s := &c.schemas
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known && time.Since(s.refreshedAt) < c.cfg.SchemaAge {
		return s.list, true, nil
	}
	if s.pending == nil {
		s.pending = &listCall{done: make(chan struct{})}
		asked, changes := s.pending, s.changes
		s.calls.Go(func() { c.fetchSchemas(asked, changes) })
	}
	return s.list, s.known, s.pending
}

// fetchSchemas executes a call of ListSchemas. changes is the value of schemaCache.changes when the
// call was created.
func (c *Cluster) fetchSchemas(q *listCall, changes int) {
	resp, err := c.catalog.ListSchemas(c.background, &metasrvpb.ListSchemasRequest{CatalogName: metasrv.DefaultCatalog})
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
	if q.err == nil && s.changes == changes {
		s.list, s.known, s.refreshedAt = q.list, true, time.Now()
	}
	close(q.done)
}

// recordChange updates the cache after this Cluster has created or dropped a schema. exists reports
// whether the schema exists now. If err is nil, it updates the old list. In any case, the next call
// of Schemas reads the list again.
func (s *schemaCache) recordChange(schema string, exists bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes++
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
		return fmt.Errorf("create schema %s: %w", schema, readable(err))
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
		return fmt.Errorf("drop schema %s: %w", schema, readable(err))
	}
	return nil
}
