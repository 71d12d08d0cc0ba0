package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
)

// engine keeps all regions of a node in one database.
type engine struct {
	*pebble.DB
	// machines has the MachineInfo of each machine, by its name.
	machines sync.Map
}

func openEngine(dir string) (e *engine, err error) {
	e = &engine{}
	e.DB, err = pebble.Open(dir, &pebble.Options{
		FS:                          vfs.OnDiskFull(vfs.Default, func() { awaitSpace(dir) }),
		DisableWAL:                  true, // the kit's log has each write until Sync
		FormatMajorVersion:          pebble.FormatTableFormatV6,
		CacheSize:                   64 << 20,
		MemTableSize:                16 << 20,
		MemTableStopWritesThreshold: 4,
		L0CompactionThreshold:       8,
		L0StopWritesThreshold:       1000,
		EventListener:               &pebble.EventListener{DataCorruption: e.reportDamage}, // the default ends the process
	})
	return e, err
}

// awaitSpace gives the kit time to free its reserve. Pebble then repeats the write, and ends the
// process if it can't extend its manifest.
func awaitSpace(dir string) {
	for began := time.Now(); time.Since(began) < 10*time.Second; time.Sleep(100 * time.Millisecond) {
		if disk, err := vfs.Default.GetDiskUsage(dir); err != nil || disk.AvailBytes > 1<<20 {
			return
		}
	}
}

// reportDamage has the replicas in a damaged file rebuilt.
func (e *engine) reportDamage(file pebble.DataCorruptionInfo) {
	for _, value := range e.machines.Range {
		info := value.(replicated.MachineInfo)
		if info.Name <= string(file.Bounds.End.Key) && bytes.Compare(file.Bounds.Start, keyspace(info.Name).end()) < 0 {
			info.ReportDamage(file.Details)
		}
	}
}

func (e *engine) Open(info replicated.MachineInfo) (replicated.DiskMachine, error) {
	e.machines.Store(info.Name, info)
	return machine{e.DB, info.Dir, keyspace(info.Name)}, nil
}

func (e *engine) Sync() error { return e.Flush() }

func (e *engine) Drop(name string) error {
	e.machines.Delete(name)
	return e.DeleteRange(keyspace(name).position(), keyspace(name).end(), pebble.NoSync)
}

// KeysAreIndependent allows splits and merges.
func (*engine) KeysAreIndependent() {}

// keyspace is the part of the database for one machine: its log position, and then its rows.
type keyspace string

func (k keyspace) position() []byte      { return []byte(k) }
func (k keyspace) row(key string) []byte { return []byte(string(k) + ":" + key) }
func (k keyspace) end() []byte           { return []byte(k + ";") }

// machine has the rows of one replica.
type machine struct {
	db  *pebble.DB
	dir string
	keyspace
}

func get(from pebble.Reader, key []byte) ([]byte, error) {
	value, closer, err := from.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", replicated.ErrEngineFailed, err)
	}
	return bytes.Clone(value), closer.Close()
}

func (m machine) Applied() (p datanode.Position, err error) {
	value, err := get(m.db, m.position())
	if value != nil {
		_, err = fmt.Sscan(string(value), &p.Epoch, &p.Seq)
	}
	return p, err
}

func (m machine) Apply(b replicated.Batch) error {
	batch := m.db.NewIndexedBatch() // a compare-and-set must see the writes before it
	err := batch.Set(m.position(), fmt.Append(nil, b.Position.Epoch, b.Position.Seq), nil)
	for i := 0; i < len(b.Writes) && err == nil; i++ {
		err = m.write(batch, &b.Writes[i])
	}
	if err == nil {
		err = batch.Commit(pebble.NoSync)
	}
	return errors.Join(err, batch.Close())
}

// separator never occurs in text. A value of the form separator OLD separator NEW is a
// compare-and-set. Any other value is stored, and an empty one deletes the key.
const separator = "\xff"

func (m machine) write(batch *pebble.Batch, w *replicated.Write) error {
	key, value := m.row(w.Key), w.Value
	if command, ok := bytes.CutPrefix(value, []byte(separator)); ok {
		expected, next, complete := bytes.Cut(command, []byte(separator))
		if current, err := get(batch, key); err != nil || !complete || !bytes.Equal(current, expected) {
			w.Refusal = fmt.Errorf("the value is %.100q", current)
			return err
		}
		value = next
	}
	if len(value) == 0 {
		return batch.Delete(key, nil)
	}
	return batch.Set(key, value, nil)
}

func (m machine) Query(read replicated.Read) ([]byte, error) { return get(m.db, m.row(read.Key)) }

// Load adds the rows as a finished file, which spares them the memtable and most compactions.
func (m machine) Load(rows []replicated.Row) error {
	path := filepath.Join(m.dir, "load.sst")
	file, err := vfs.Default.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	table := sstable.NewWriter(objstorageprovider.NewFileWritable(file), sstable.WriterOptions{TableFormat: m.db.TableFormat()})
	for _, row := range rows {
		err = cmp.Or(err, table.Set(m.row(row.Key), row.Value))
	}
	if err := errors.Join(err, table.Close()); err != nil {
		return err
	}
	return m.db.Ingest(context.Background(), []string{path})
}

func (m machine) Size() uint64 {
	size, _ := m.db.EstimateDiskUsage(m.position(), m.end()) // 0 after an error
	return size
}

func (m machine) Snapshot() (replicated.Snapshot, error) {
	return snapshot{m.db.NewSnapshot(), m.keyspace}, nil
}

type snapshot struct {
	*pebble.Snapshot
	keyspace
}

func (s snapshot) Scan(start, end string, yield func(key string, value []byte) bool) error {
	bounds, prefix := &pebble.IterOptions{LowerBound: s.row(start), UpperBound: s.row(end)}, len(s.row(""))
	if end == "" {
		bounds.UpperBound = s.end()
	}
	rows, err := s.NewIter(bounds)
	if err != nil {
		return err
	}
	for rows.First(); rows.Valid(); rows.Next() {
		if value, err := rows.ValueAndErr(); err != nil || !yield(string(rows.Key()[prefix:]), value) {
			return cmp.Or(err, rows.Close())
		}
	}
	return rows.Close()
}
