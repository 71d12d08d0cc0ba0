package store

import (
	"container/list"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
)

const (
	// walSizeLimit is the size to which SQLite truncates a longer write-ahead log, in bytes.
	walSizeLimit = 64 << 20
	// busyTimeoutPragma is how long a connection waits for a lock, in milliseconds.
	busyTimeoutPragma = "busy_timeout(10000)"
	// maxRunningQueries is how many queries a replica runs at the same time. Further queries wait.
	maxRunningQueries = 4
	// maxOpenReplicas caps the default of Config.MaxOpen, because each open replica uses about 100
	// KB of memory.
	maxOpenReplicas = 1024
	// fdsPerReplica is the file descriptor budget per open replica. It covers the database file
	// and the WAL for both the reader and the writer, the shared-memory index, the checksums, and
	// concurrent queries.
	fdsPerReplica = 8
)

// defaultMaxOpen derives the default of Config.MaxOpen from the file descriptor limit. The default
// is generous, because reopening a file costs as much as several writes: SQLite must checkpoint and
// recreate the WAL.
func defaultMaxOpen() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return maxOpenReplicas / fdsPerReplica
	}
	return max(1, int(min(maxOpenReplicas, uint64(limit.Cur)/fdsPerReplica))) //nolint:unconvert // bounded; signed on some systems
}

// sqliteFile is an open SQLite file. It has one connection for writes, and a pool of connections
// for concurrent reads.
type sqliteFile struct {
	writer, reader *sql.DB
	// seeks has statements of reader.
	seeks statementCache
	// seriesCount is nil until a query needs it.
	seriesCount atomic.Pointer[seriesCount]
	// selectState and replaceState are nil until the first update. They are closed with writer.
	selectState, replaceState *sql.Stmt
	// tempStoreOnDisk is true while the writer connection keeps savepoint data on disk (temp_store
	// = FILE).
	tempStoreOnDisk bool
	// written is true after an update has succeeded, so the write-ahead log exists.
	written atomic.Bool
}

// maxInMemorySavepointRows is the largest write, in rows, whose savepoint data is kept in memory.
// SQLite saves a copy of each modified page, which can take 4 kB per row.
const maxInMemorySavepointRows = 2_500

// setTempStore selects memory or disk for the next transaction's savepoint data, depending on the
// row count. It prefers memory, because disk-backed savepoints take a third of the total write
// time.
func (f *sqliteFile) setTempStore(ctx context.Context, rows int) error {
	spills, place := rows > maxInMemorySavepointRows, "MEMORY"
	if spills == f.tempStoreOnDisk {
		return nil
	}
	if spills {
		place = "FILE"
	}
	_, err := f.writer.ExecContext(ctx, "PRAGMA temp_store = "+place)
	if err == nil {
		f.tempStoreOnDisk = spills
	}
	return err
}

// openFile opens the SQLite database at path, which must exist unless create is set. Connections
// are opened lazily.
//
// It sets synchronous=FULL, because a region leader must never have fewer writes than its
// followers, even after a power failure.
func openFile(path string, create bool) (*sqliteFile, error) {
	if err := errors.Join(registerFunctions(), pagesums.Register()); err != nil {
		return nil, err
	}
	mode := "rw"
	if create {
		mode = "rwc"
	}
	dsn := func(pragmas ...string) string {
		q := url.Values{"mode": {mode}, "vfs": {pagesums.VFS}, "_pragma": append(pragmas, busyTimeoutPragma), "_txlock": {"immediate"}}
		return (&url.URL{Scheme: "file", Path: path, RawQuery: q.Encode()}).String()
	}
	pragmas := []string{"journal_mode(WAL)", "temp_store(MEMORY)", "synchronous(FULL)", "cache_size(-4096)", fmt.Sprintf("journal_size_limit(%d)", walSizeLimit)}
	if create {
		pragmas = slices.Insert(pragmas, 0, "auto_vacuum(INCREMENTAL)") // lets the file shrink
	}
	writer, err := sql.Open("sqlite", dsn(pragmas...))
	if err != nil {
		return nil, err
	}
	writer.SetMaxOpenConns(1)
	reader, err := sql.Open("sqlite", dsn("query_only(1)", "cache_size(-1024)"))
	if err != nil {
		return nil, errors.Join(err, writer.Close())
	}
	// Don't limit the number of open reader connections, so that replication and heartbeats never
	// wait behind queries.
	reader.SetMaxIdleConns(1)
	return &sqliteFile{writer: writer, reader: reader}, nil
}

func (f *sqliteFile) close() error {
	// Close the writer last, so that it checkpoints the write-ahead log.
	return errors.Join(f.reader.Close(), f.writer.Close())
}

// openFileLRU is an LRU list of the replicas whose files are open. Files in use stay open even
// above the limit.
type openFileLRU struct {
	max int

	mu       sync.Mutex
	order    *list.List // of *Replica
	elements map[*Replica]*list.Element
}

func newOpenFileLRU(limit int) *openFileLRU {
	return &openFileLRU{max: limit, order: list.New(), elements: map[*Replica]*list.Element{}}
}

// touch records a use of r. If too many files are open, it closes the least recently used files.
func (o *openFileLRU) touch(r *Replica) error {
	o.mu.Lock()
	if e := o.elements[r]; e != nil {
		o.order.MoveToFront(e)
	} else {
		o.elements[r] = o.order.PushFront(r)
	}
	var idle []*Replica
	for e := o.order.Back(); e != nil && len(o.elements)-len(idle) > o.max; e = e.Prev() {
		idle = append(idle, e.Value.(*Replica))
	}
	o.mu.Unlock()
	var errs []error
	for _, old := range idle {
		if old != r {
			errs = append(errs, old.closeFileIfIdle())
		}
	}
	return errors.Join(errs...)
}

// remove removes r from the LRU list when its file is closed.
func (o *openFileLRU) remove(r *Replica) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if e := o.elements[r]; e != nil {
		o.order.Remove(e)
		delete(o.elements, r)
	}
}
