package store

import (
	"container/list"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"syscall"
)

const (
	// walSizeLimit is the size to which SQLite truncates a longer write-ahead log, in bytes.
	walSizeLimit = 64 << 20
	// maxRunningQueries is how many queries a replica runs at the same time. Further queries wait.
	maxRunningQueries = 4
	// maxOpenReplicas is the maximum for the default number of open replicas. Each open replica
	// takes about 100 KB of memory.
	maxOpenReplicas = 1024
	// handlesPerFile is the number of file descriptors to reserve for each open replica. Both
	// connections open the database file and the write-ahead log. One shared-memory index is open,
	// too, and queries need more descriptors.
	handlesPerFile = 8
)

// defaultOpen returns how many replicas may stay open. Opening a replica again costs several times
// as much as a write. When SQLite closes a file, it moves the write-ahead log into the file, and
// then it starts a new log.
func defaultOpen() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return maxOpenReplicas / handlesPerFile
	}
	return max(1, int(min(maxOpenReplicas, uint64(limit.Cur)/handlesPerFile))) //nolint:unconvert // bounded; signed on some systems
}

// file is an open SQLite file. It has one connection for writes, and a pool of connections for
// concurrent reads.
type file struct {
	writer, reader *sql.DB
	// spills means that savepoints of the writer are on the disk.
	spills bool
}

// rowsInMemory is the largest number of rows in a write whose savepoint is in memory. After a
// savepoint, SQLite copies each page before the page changes. That takes up to 4 kB for each row.
const rowsInMemory = 2_500

// setTempStore keeps savepoints of the next transaction in memory, unless they may become large.
// On the disk, they would take a third of the time of a write.
func (f *file) setTempStore(ctx context.Context, rows int) error {
	spills, place := rows > rowsInMemory, "MEMORY"
	if spills == f.spills {
		return nil
	}
	if spills {
		place = "FILE"
	}
	_, err := f.writer.ExecContext(ctx, "PRAGMA temp_store = "+place)
	if err == nil {
		f.spills = spills
	}
	return err
}

// openFile opens an existing file. With create, it creates the file. Connections are opened at the
// first use.
//
// With synchronous=FULL, a commit is on the disk when it returns. A region leader needs this,
// because it must never have fewer writes than its followers, not even after a power failure.
func openFile(path string, create bool) (*file, error) {
	mode := "rw"
	if create {
		mode = "rwc"
	}
	dsn := func(pragmas ...string) string {
		q := url.Values{"mode": {mode}, "_pragma": append(pragmas, "busy_timeout(10000)"), "_txlock": {"immediate"}}
		return (&url.URL{Scheme: "file", Path: path, RawQuery: q.Encode()}).String()
	}
	writer, err := sql.Open("sqlite", dsn("journal_mode(WAL)", "temp_store(MEMORY)", "synchronous(FULL)", "cache_size(-4096)", fmt.Sprintf("journal_size_limit(%d)", walSizeLimit)))
	if err != nil {
		return nil, err
	}
	writer.SetMaxOpenConns(1)
	reader, err := sql.Open("sqlite", dsn("query_only(1)", "cache_size(-1024)"))
	if err != nil {
		return nil, errors.Join(err, writer.Close())
	}
	// There is no limit on open connections, because replication and heartbeats must not wait for
	// queries.
	reader.SetMaxIdleConns(1)
	return &file{writer: writer, reader: reader}, nil
}

func (f *file) close() error {
	// Close the writer last, because it moves the write-ahead log into the file.
	return errors.Join(f.reader.Close(), f.writer.Close())
}

// openFiles tracks which replicas have an open file, with the most recently used replica first.
// Files in use stay open, even above the limit.
type openFiles struct {
	max int

	mu       sync.Mutex
	order    *list.List // of *Replica
	elements map[*Replica]*list.Element
}

func newOpenFiles(limit int) *openFiles {
	return &openFiles{max: limit, order: list.New(), elements: map[*Replica]*list.Element{}}
}

// touch records a use of r. If too many files are open, it closes the least recently used files.
func (o *openFiles) touch(r *Replica) error {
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
			errs = append(errs, old.closeIdle())
		}
	}
	return errors.Join(errs...)
}

// forget removes a replica whose file was closed.
func (o *openFiles) forget(r *Replica) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if e := o.elements[r]; e != nil {
		o.order.Remove(e)
		delete(o.elements, r)
	}
}
