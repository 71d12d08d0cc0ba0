package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// MaxColumns is the maximum number of columns per table that datanodes support.
const MaxColumns = 1000

// Database and table names are case-insensitive, in both SQL and line protocol. An exact match
// wins. Otherwise there must be exactly one case-insensitive match.

// FindSchema looks up a schema case-insensitively and returns its stored name, or
// metasrv.ErrSchemaNotFound.
func (c *Cluster) FindSchema(ctx context.Context, name string) (string, error) {
	if metasrv.ValidateName("schema_name", name) != nil {
		return "", metasrv.ErrSchemaNotFound.With("schema %q", name)
	}
	schemas, err := c.Schemas(ctx)
	if found, _ := findIgnoringCase(schemas, name); found == "" && err == nil { // metasrv may be back
		schemas, err = c.awaitSchemas(ctx, true)
	}
	if err != nil {
		return "", fmt.Errorf("schema %s: %w", name, err)
	}
	exact, err := findIgnoringCase(schemas, name)
	if exact == "" && err == nil {
		err = metasrv.ErrSchemaNotFound.With("schema %q", name)
	}
	return exact, err
}

// Table looks up a public table case-insensitively, using the route cache. It returns
// metasrv.ErrTableNotFound if there is none.
func (c *Cluster) Table(ctx context.Context, name metasrv.TableName) (*Table, error) {
	if exact, known := c.canonicalName(ctx, name); known {
		t, err := c.tableByExactName(ctx, exact)
		if !errors.Is(err, metasrv.ErrTableNotFound) {
			return t, err
		}
		c.canonicalNames.forget(name)
	}
	t, err := c.tableByExactName(ctx, name)
	if !errors.Is(err, metasrv.ErrTableNotFound) {
		return t, err
	}
	exact, findErr := c.resolveTableName(ctx, name)
	if exact == name || findErr != nil {
		return nil, errors.Join(findErr, err)
	}
	t, err = c.tableByExactName(ctx, exact)
	if err == nil {
		c.canonicalNames.put(name, exact, c.cfg.SchemaAge)
	}
	return t, err
}

// canonicalName returns the cached stored name of a table. An expired entry is renewed unless
// metasrv contradicts it in time, so that the table stays usable during an outage.
func (c *Cluster) canonicalName(ctx context.Context, name metasrv.TableName) (exact metasrv.TableName, known bool) {
	exact, fresh := c.canonicalNames.get(name)
	if exact.Table == "" || fresh || c.schemas.unreachable.Load() {
		return exact, exact.Table != ""
	}
	ctx, cancel := context.WithTimeout(ctx, schemaRefreshTimeout)
	defer cancel()
	c.canonicalNames.put(name, exact, c.cfg.SchemaAge)
	if found, err := c.resolveTableName(ctx, name); err == nil && found != exact || errors.Is(err, metasrv.ErrInvalidArgument) {
		c.canonicalNames.forget(name)
		return name, false
	}
	return exact, true
}

// maxCanonicalNames is the size of the cache above which expired entries are evicted.
const maxCanonicalNames = 10_000

// canonicalNameCache caches case-insensitive table name lookups. Without it, every write that uses
// a different letter case would have to list all tables.
type canonicalNameCache struct {
	mu    sync.Mutex
	exact map[metasrv.TableName]canonicalNameEntry
}

// canonicalNameEntry is a cache entry with a table's stored name and an expiry time.
type canonicalNameEntry struct {
	name      metasrv.TableName
	expiresAt time.Time
}

func (s *canonicalNameCache) get(name metasrv.TableName) (exact metasrv.TableName, fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, known := s.exact[name]
	return found.name, known && time.Now().Before(found.expiresAt)
}

func (s *canonicalNameCache) put(name, exact metasrv.TableName, ttl time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if len(s.exact) > maxCanonicalNames {
		maps.DeleteFunc(s.exact, func(_ metasrv.TableName, old canonicalNameEntry) bool { return !now.Before(old.expiresAt) })
	}
	if s.exact == nil {
		s.exact = map[metasrv.TableName]canonicalNameEntry{}
	}
	s.exact[name] = canonicalNameEntry{exact, now.Add(ttl)}
}

func (s *canonicalNameCache) forget(name metasrv.TableName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.exact, name)
}

// resolveTableName returns the stored table name that matches name case-insensitively, or name
// itself if there is none.
func (c *Cluster) resolveTableName(ctx context.Context, name metasrv.TableName) (metasrv.TableName, error) {
	names, err := c.TableNames(ctx, name.Schema)
	if err != nil {
		return name, err
	}
	exact, err := findIgnoringCase(names, name.Table)
	if exact != "" {
		name.Table = exact
	}
	return name, err
}

// checkNoCaseConflict returns an error if the schema has a table whose name differs from the new
// name only in letter case.
func (c *Cluster) checkNoCaseConflict(ctx context.Context, name metasrv.TableName) error {
	exact, err := c.resolveTableName(ctx, name)
	if err == nil && exact != name {
		err = metasrv.ErrTableExists.With("table %s: there is %s, and names that differ by case alone are the same", name, exact)
	}
	return err
}

// checkConcurrentNameClash returns an error if a table with a lower id has the same name in a
// different letter case. Two concurrent creations can both pass checkNoCaseConflict; this check
// lets the lower id win.
func (c *Cluster) checkConcurrentNameClash(ctx context.Context, id uint64, name metasrv.TableName) error {
	resp, err := c.cfg.Client.ListTables(ctx, &metasrvpb.ListTablesRequest{
		CatalogName: name.Catalog, SchemaName: name.Schema, AllStates: true, View: metasrvpb.TableView_TABLE_VIEW_NAME, Limit: tableNamesPageSize,
	})
	if err != nil {
		return fmt.Errorf("list tables of %s: %w", name.Schema, toReadableError(err))
	}
	for _, t := range resp.GetTables() {
		other, state := t.GetTableName().GetTableName(), t.GetState()
		isThere := state == metasrvpb.TableState_TABLE_STATE_CREATING || state == metasrvpb.TableState_TABLE_STATE_PUBLIC
		if isThere && t.GetId() < id && other != name.Table && strings.EqualFold(other, name.Table) {
			return metasrv.ErrTableExists.With("table %s: %s is being created, and names that differ by case alone are the same", name, other)
		}
	}
	return nil
}

// findIgnoringCase returns the element of names that equals name case-insensitively, or "" if there
// is none. An exact match wins; otherwise multiple matches are an error.
func findIgnoringCase(names []string, name string) (string, error) {
	if slices.Contains(names, name) {
		return name, nil
	}
	var alike []string
	for _, n := range names {
		if strings.EqualFold(n, name) {
			alike = append(alike, n)
		}
	}
	switch len(alike) {
	case 0:
		return "", nil
	case 1:
		return alike[0], nil
	}
	return "", metasrv.InvalidArgument("name", "%q may be any of %s: write the one that is meant", name, strings.Join(alike, ", "))
}
