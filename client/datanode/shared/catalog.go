package shared

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// tombstoneName sorts after the versions, so the last key of a table has its state.
	tombstoneName = "tombstone"
	// maxListedTables and maxListedBytes limit a page of tables.
	maxListedTables, maxListedBytes = 128, 1 << 20
	// listConcurrency is the number of definitions that are read at the same time.
	listConcurrency = 16
)

// catalog keeps the definitions and tombstones of tables in a store, so that a restored metasrv
// finds them. Its keys are "<cluster id>/catalog/<table id>/<schema_version or tombstone>". A nil
// catalog stores nothing.
type catalog struct {
	store   Store
	cluster func() uint64
	// definitions maps a metasrv.TableID to its *storedDefinition.
	definitions sync.Map
}

// storedDefinition lets the regions of a table share one write of its definition.
type storedDefinition struct {
	lock *semaphore.Weighted
	// key is the last definition that this process has stored.
	key string
}

func (c *catalog) prefix() string { return fmt.Sprintf("%d/catalog/", c.cluster()) }

func (c *catalog) key(table metasrv.TableID, name string) string {
	return fmt.Sprintf("%s%020d/%s", c.prefix(), uint64(table), name)
}

func (c *catalog) definitionKey(table *metasrvpb.Table) string {
	return c.key(metasrv.TableID(table.GetId()), fmt.Sprintf("%020d", table.GetSchemaVersion()))
}

func definitionChecksum(data []byte) uint32 {
	return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
}

// define stores a version of a table's definition, unless the store has it.
func (c *catalog) define(ctx context.Context, table *metasrvpb.Table) error {
	if c == nil {
		return nil
	}
	id, key := metasrv.TableID(table.GetId()), c.definitionKey(table)
	entry, _ := c.definitions.LoadOrStore(id, &storedDefinition{lock: semaphore.NewWeighted(1)})
	stored := entry.(*storedDefinition)
	if err := stored.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer stored.lock.Release(1)
	if stored.key == key {
		return nil
	}
	if err := c.checkNotPurged(ctx, id); err != nil {
		return err
	}
	data, err := proto.Marshal(table)
	if err != nil {
		return err
	}
	if err := c.store.Create(ctx, key, binary.BigEndian.AppendUint32(data, definitionChecksum(data))); err != nil && !errors.Is(err, ErrExists) {
		return fmt.Errorf("store the definition of table %s: %w", id, err)
	}
	stored.key = key
	return nil
}

// checkNotPurged returns metasrv.ErrTableNotFound if a table has a tombstone.
func (c *catalog) checkNotPurged(ctx context.Context, table metasrv.TableID) error {
	if c == nil {
		return nil
	}
	switch _, err := c.store.Get(ctx, c.key(table, tombstoneName)); {
	case err == nil:
		return metasrv.ErrTableNotFound.With("table %s was purged from the shared store", table)
	case !errors.Is(err, ErrNotFound):
		return fmt.Errorf("look for a tombstone of table %s: %w", table, err)
	}
	return nil
}

func (c *catalog) addTombstone(ctx context.Context, table metasrv.TableID) error {
	if c == nil {
		return nil
	}
	c.definitions.Delete(table)
	if err := c.store.Create(ctx, c.key(table, tombstoneName), []byte("purged\n")); !errors.Is(err, ErrExists) {
		return err
	}
	return nil
}

// deleteTable deletes the objects and the definitions of a table, and keeps its tombstone.
func (c *catalog) deleteTable(ctx context.Context, table TableInfo) error {
	if c == nil {
		return nil
	}
	tombstone := c.key(table.Table, tombstoneName)
	for _, prefix := range []string{table.Prefix, c.key(table.Table, "")} {
		for after := ""; ; {
			page, err := c.store.List(ctx, prefix, after)
			if err != nil {
				return err
			}
			var keys []string
			for _, object := range page {
				if after = object.Key; object.Key != tombstone {
					keys = append(keys, object.Key)
				}
			}
			if len(keys) == 0 {
				break
			}
			if err := c.store.Delete(ctx, keys); err != nil {
				return err
			}
		}
	}
	return nil
}

// list returns the next tables whose ids are greater than after.
func (c *catalog) list(ctx context.Context, after metasrv.TableID) ([]*metasrvpb.StoredTable, error) {
	tables, lastKeys, err := c.listKeys(ctx, after)
	if err != nil {
		return nil, err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(listConcurrency)
	for _, table := range tables {
		if key := lastKeys[table.GetTableId()]; !strings.HasSuffix(key, tombstoneName) {
			group.Go(func() error { return c.readDefinition(ctx, key, table) })
		}
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	size := 0
	for i, table := range tables {
		if size += proto.Size(table); size > maxListedBytes && i > 0 {
			return tables[:i], nil
		}
	}
	return tables, nil
}

// listKeys returns the next tables without their definitions, and the last key of each.
func (c *catalog) listKeys(ctx context.Context, after metasrv.TableID) (tables []*metasrvpb.StoredTable, lastKeys map[uint64]string, err error) {
	lastKeys = map[uint64]string{}
	for key := c.key(after, tombstoneName); ; {
		page, err := c.store.List(ctx, c.prefix(), key)
		if err != nil || len(page) == 0 {
			return tables, lastKeys, err
		}
		for _, object := range page {
			key = object.Key
			number, name, _ := strings.Cut(strings.TrimPrefix(key, c.prefix()), "/")
			id, idErr := strconv.ParseUint(number, 10, 64)
			if _, versionErr := strconv.ParseUint(name, 10, 64); idErr != nil || versionErr != nil && name != tombstoneName {
				continue // such as the folder marker of a copy tool
			}
			if lastKeys[id] == "" {
				if len(tables) == maxListedTables {
					return tables, lastKeys, nil
				}
				tables = append(tables, &metasrvpb.StoredTable{TableId: id})
			}
			lastKeys[id] = key
		}
	}
}

// readDefinition sets the definition of stored, or its damage. It doesn't fall back to an older
// version, which could say that the table is dropped.
func (c *catalog) readDefinition(ctx context.Context, key string, stored *metasrvpb.StoredTable) error {
	data, err := c.store.Get(ctx, key)
	if err != nil {
		return fmt.Errorf("read %s: %w", key, err)
	}
	table, end := &metasrvpb.Table{}, len(data)-crc32.Size
	if end < 0 || binary.BigEndian.Uint32(data[end:]) != definitionChecksum(data[:end]) ||
		proto.Unmarshal(data[:end], table) != nil || c.definitionKey(table) != key {
		stored.Damage = fmt.Sprintf("the table definition %s is damaged: put the object back from a copy", key)
	} else {
		stored.Definition = table
	}
	return nil
}
