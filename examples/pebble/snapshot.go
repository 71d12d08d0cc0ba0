package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/metasrv/metasrv/client/datanode/replicated"
)

// A scan reads about chunkBytes with one iterator.
const chunkBytes = 256 << 10

type snapshot struct {
	*pebble.Snapshot
	machine machine
}

func (m machine) Snapshot() (replicated.Snapshot, error) {
	return snapshot{m.engine.db.NewSnapshot(), m}, nil
}

// Scan has no iterator open while yield runs, which may wait for the network. An iterator keeps all
// memtables and files from being freed.
func (s snapshot) Scan(start, end string, yield func(key string, value []byte) bool) error {
	for {
		rows, err := s.readChunk(start, end)
		for _, row := range rows {
			if !yield(row.Key, row.Value) {
				return nil
			}
		}
		if err != nil || len(rows) == 0 {
			return s.machine.engine.checkRead(err)
		}
		start = rows[len(rows)-1].Key + "\x00"
	}
}

// readChunk returns the first rows of a range, also those before an error.
func (s snapshot) readChunk(start, end string) (rows []replicated.Row, err error) {
	m := s.machine
	defer m.engine.takeBulkSlot()()
	bounds := &pebble.IterOptions{LowerBound: m.row(start), UpperBound: m.row(end)}
	if end == "" {
		bounds.UpperBound = m.end()
	}
	iter, err := s.NewIter(bounds)
	if err != nil {
		return nil, err
	}
	prefix := len(m.row(""))
	size := 0
	for iter.First(); iter.Valid(); iter.Next() {
		value, err := iter.ValueAndErr()
		if err != nil {
			return rows, cmp.Or(err, iter.Close())
		}
		rows = append(rows, replicated.Row{Key: string(iter.Key()[prefix:]), Value: bytes.Clone(value)})
		size += len(iter.Key()) + len(value)
		if size >= chunkBytes {
			break
		}
	}
	return rows, iter.Close()
}

// Load adds the rows as a finished file, which spares them the memtable and most compactions.
func (m machine) Load(rows []replicated.Row) error {
	path := filepath.Join(m.dir, "load.sst")
	if err := m.writeFile(path, rows); err != nil {
		return err
	}
	return m.engine.db.Ingest(context.Background(), []string{path})
}

func (m machine) writeFile(path string, rows []replicated.Row) error {
	defer m.engine.takeBulkSlot()()
	file, err := vfs.Default.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	table := sstable.NewWriter(objstorageprovider.NewFileWritable(file), sstable.WriterOptions{TableFormat: m.engine.db.TableFormat()})
	for _, row := range rows {
		err = cmp.Or(err, table.Set(m.row(row.Key), row.Value))
	}
	return errors.Join(err, table.Close())
}

// takeBulkSlot limits the concurrent iterators and file writers. Each has several copies of a
// value in memory.
func (e *engine) takeBulkSlot() (release func()) {
	e.bulkSlots <- struct{}{}
	return func() { <-e.bulkSlots }
}
