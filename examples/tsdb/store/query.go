package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// rowsPerBatch and bytesPerBatch limit the size of one batch of an answer.
	rowsPerBatch  = 4096
	bytesPerBatch = 512 << 10
)

// Query calls yield with batches of the rows that q selects, until yield returns an error. All rows
// come from one snapshot. Query returns INVALID_ARGUMENT if a column is unknown or a literal has
// the wrong type.
//
// yield may take long, because the answer is buffered. If the answer is too large for the buffers,
// SQLite can't empty its write-ahead log until yield returns.
func (r *Replica) Query(ctx context.Context, q *tsdbpb.QueryRequest, yield func(*tsdbpb.RowBatch) error) (err error) {
	caller := ctx
	ctx, cancel := context.WithCancel(ctx)
	a := newAnswer(r.store)
	var reading sync.WaitGroup
	reading.Go(func() { a.end(r.read(ctx, q, a)) })
	defer func() {
		cancel()
		reading.Wait()
		err = errors.Join(err, a.close())
	}()
	for read := false; ; read = true {
		rows, err := a.take(ctx)
		if errors.Is(err, context.Canceled) && caller.Err() == nil {
			return fmt.Errorf("query region %s: %w: the replica was dropped or replaced meanwhile", r.region, ErrNotFound)
		}
		if rows != nil || !read {
			r.units.Read(proto.Size(rows)) // an empty answer counts too
		}
		if rows == nil || err != nil {
			return err
		}
		if err := yield(rows); err != nil {
			return err
		}
	}
}

// read waits for a turn, runs a query and adds its rows to an answer. Only a running query holds an
// operating system thread.
func (r *Replica) read(ctx context.Context, q *tsdbpb.QueryRequest, a *answer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.lifetime(), cancel)()
	t := turn{of: r.turns}
	if err := t.take(ctx); err != nil {
		return fmt.Errorf("query region %s: %w", r.region, err)
	}
	defer t.give()
	return r.units.Query(func() error { return r.run(ctx, q, a, &t) })
}

// run runs a query that has its turn t.
func (r *Replica) run(ctx context.Context, q *tsdbpb.QueryRequest, a *answer, t *turn) error {
	work := r.store.processor.Begin()
	defer work.End(ctx)
	return r.use(func(f *file) error {
		query, args, columns, err := r.table.querySQL(q)
		if err != nil {
			return err
		}
		rows, err := f.reader.QueryContext(ctx, query, args...)
		if err != nil {
			return fmt.Errorf("query region %s: %w", r.region, err)
		}
		defer func() { _ = rows.Close() }() // Err returns the same error
		return stream(rows, columns, func(b *tsdbpb.RowBatch) error {
			work.Wait(ctx)
			if added, err := a.add(b); added || err != nil {
				return err
			}
			// Let other queries run, because the reader of this answer may wait for one of them.
			t.give()
			if err := r.awaitRoom(ctx, a, b); err != nil {
				return err
			}
			return t.take(ctx)
		})
	})
}

// turn is the right to run a query.
type turn struct {
	of   chan struct{}
	held bool
}

func (t *turn) take(ctx context.Context) error {
	select {
	case t.of <- struct{}{}:
		t.held = true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *turn) give() {
	if t.held {
		<-t.of
		t.held = false
	}
}

const (
	// heldLog is the limit for SQLite's write-ahead log, in bytes, while a query waits for its
	// reader. If the log is longer and the reader has taken nothing for pausedReader, the query
	// fails.
	heldLog      = 256 << 20
	pausedReader = 10 * time.Second
	// pausedQueries limits how many queries of all replicas wait for their readers. Each of them
	// keeps a file open.
	pausedQueries = 64
)

// awaitRoom waits until there is room for more rows of an answer, and adds them.
func (r *Replica) awaitRoom(ctx context.Context, a *answer, b *tsdbpb.RowBatch) error {
	defer r.store.paused.Add(-1)
	if r.store.paused.Add(1) > pausedQueries {
		return metasrv.ErrNotReady.With("region %s: %d answers wait for their readers already, and there is no space for more: "+
			"read faster, or ask for less", r.region, pausedQueries)
	}
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	since := time.Now()
	for {
		select {
		case <-a.room:
			if added, err := a.add(b); added || err != nil {
				return err
			}
			since = time.Now()
		case now := <-ticker.C:
			if now.Sub(since) > pausedReader && r.logSize() > heldLog {
				return metasrv.ErrNotReady.With("region %s: nothing of the answer was taken for %s, while the region was written: "+
					"read faster, or ask for less", r.region, pausedReader)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// logSize returns the size of SQLite's write-ahead log in bytes. SQLite can't move the log into the
// database file while a query reads.
func (r *Replica) logSize() int64 {
	info, err := os.Stat(r.path() + "-wal")
	if err != nil {
		return 0
	}
	return info.Size()
}

func stream(rows *sql.Rows, columns []*metasrvpb.Column, yield func(*tsdbpb.RowBatch) error) error {
	b := batch.New(columns)
	row := make([]any, max(1, len(columns)))
	targets := make([]any, len(row))
	for i := range row {
		targets[i] = &row[i]
	}
	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		for i, c := range columns {
			v, err := fromSQL(row[i], c.GetType())
			if err != nil {
				return err
			}
			row[i] = v
		}
		if err := b.Append(row[:len(columns)]); err != nil {
			return fmt.Errorf("%w: a stored row doesn't fit the schema: %w", ErrDamaged, err)
		}
		if b.Len() >= rowsPerBatch || b.Bytes() >= bytesPerBatch {
			if err := yield(b.Take()); err != nil {
				return err
			}
		}
	}
	if err := rows.Err(); err != nil {
		return err
	}
	if b.Len() == 0 {
		return nil
	}
	return yield(b.Take())
}

// Rows returns the approximate number of rows. The stored number may be too high, because it
// includes rows that replaced others. So Rows counts the rows if the table is small or the number
// may be far off. It returns ErrNotFound if the replica was dropped or replaced during the count.
func (r *Replica) Rows(ctx context.Context) (uint64, error) {
	const cheap = 10_000
	r.mu.Lock()
	rows, uncounted := r.state.Rows, r.uncounted
	count := uncounted > 0 && r.damage == nil && len(r.table.schema.GetPrimaryKey()) > 0 &&
		(rows < cheap || uncounted > rows/4) && time.Since(r.counted) > time.Second
	r.mu.Unlock()
	if !count {
		return rows, nil
	}
	// Counting may take minutes. The count ends early if the replica is dropped or replaced.
	life := r.lifetime()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(life, cancel)()
	err := r.use(func(f *file) error {
		var n int64
		if err := f.reader.QueryRowContext(ctx, "SELECT count(*) FROM data").Scan(&n); err != nil {
			return fmt.Errorf("count rows of region %s: %w", r.region, err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.uncounted -= uncounted
		r.state.Rows = uint64(n) + r.uncounted
		r.counted = time.Now()
		rows = r.state.Rows
		return nil
	})
	if err != nil && life.Err() != nil {
		err = fmt.Errorf("count rows of region %s: %w", r.region, ErrNotFound)
	}
	return rows, err
}
