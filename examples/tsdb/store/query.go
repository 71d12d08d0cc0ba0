package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/internal/reduction"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

const (
	// rowsPerBatch and bytesPerBatch limit the size of one batch of a query result.
	rowsPerBatch  = 4096
	bytesPerBatch = 512 << 10
)

// Query calls yield with batches of the rows that q selects, until yield returns an error. All rows
// come from one snapshot. Query returns INVALID_ARGUMENT for an unknown column or a literal of the
// wrong type.
//
// Results are buffered, so yield may be slow. If the buffers fill up, a slow yield also delays
// SQLite's WAL checkpoints.
func (r *Replica) Query(ctx context.Context, q *tsdbpb.QueryRequest, yield func(*tsdbpb.RowBatch) error) (err error) {
	caller := ctx
	ctx, cancel := context.WithCancel(ctx)
	a := newResultBuffer(r.store)
	var reading sync.WaitGroup
	reading.Go(func() { a.finish(r.queryIntoBuffer(ctx, q, a)) })
	defer func() {
		cancel()
		reading.Wait()
		err = errors.Join(err, a.close())
	}()
	for read := false; ; read = true {
		rows, err := a.nextBatch(ctx)
		if errors.Is(err, context.Canceled) && caller.Err() == nil {
			return fmt.Errorf("query region %s: %w: the replica was dropped or replaced meanwhile", r.region, ErrNotFound)
		}
		if rows != nil || !read {
			r.units.Read(proto.Size(rows)) // an empty result counts too
		}
		if rows == nil || err != nil {
			return err
		}
		if err := yield(rows); err != nil {
			return err
		}
	}
}

// queryIntoBuffer waits for a query slot, and then runs q into the result buffer. CPU accounting
// starts only after the wait, because it locks the goroutine to an OS thread.
func (r *Replica) queryIntoBuffer(ctx context.Context, q *tsdbpb.QueryRequest, a *resultBuffer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.lifetimeContext(), cancel)()
	t := querySlot{slots: r.querySlots}
	if err := t.acquire(ctx); err != nil {
		return fmt.Errorf("query region %s: %w", r.region, err)
	}
	defer t.release()
	return r.units.Query(func() error { return r.executeQuery(ctx, q, a, &t) })
}

// executeQuery executes q and adds its rows to the result buffer. The caller must have acquired the
// slot t.
func (r *Replica) executeQuery(ctx context.Context, q *tsdbpb.QueryRequest, a *resultBuffer, t *querySlot) error {
	work := r.store.processor.Begin()
	defer work.End(ctx)
	yield := func(b *tsdbpb.RowBatch) error {
		work.Wait(ctx)
		if added, err := a.add(b); added || err != nil {
			return err
		}
		// Release the slot while the buffer is full. The client may be waiting for another query
		// that needs the slot, which would be a deadlock.
		t.release()
		if err := r.addBatchBlocking(ctx, a, b); err != nil {
			return err
		}
		return t.acquire(ctx)
	}
	return r.withFile(func(f *sqliteFile) error {
		table := r.table.Load()
		if err := table.checkNamesAreCurrent(q.GetRoute()); err != nil {
			return err
		}
		statement, columns, err := table.querySQL(ctx, f, q)
		if err != nil {
			return err
		}
		if q.GetReduction() != nil {
			plan, err := query.NewPlan(table.schema, reduction.FromRequest(q))
			if err != nil {
				return err
			}
			scan := reducingScan{plan: plan, units: r.units, work: work, yield: yield}
			return scan.run(ctx, f, statement, columns)
		}
		return streamBatches(ctx, f, statement, columns, yield)
	})
}

// querySlot is a slot of the semaphore that limits concurrent queries.
type querySlot struct {
	slots chan struct{}
	held  bool
}

func (t *querySlot) acquire(ctx context.Context) error {
	select {
	case t.slots <- struct{}{}:
		t.held = true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *querySlot) release() {
	if t.held {
		<-t.slots
		t.held = false
	}
}

const (
	// An open query blocks checkpoints, so the write-ahead log grows. The query is aborted once the
	// log exceeds maxBlockedQueryWALBytes and the client has read nothing for stalledClientTimeout.
	maxBlockedQueryWALBytes = 256 << 20
	stalledClientTimeout    = 10 * time.Second
	// maxBlockedQueries limits how many queries per store may be blocked on slow clients, because
	// each one keeps a file open.
	maxBlockedQueries = 64
)

// addBatchBlocking waits until b fits into the result buffer, and adds it.
func (r *Replica) addBatchBlocking(ctx context.Context, a *resultBuffer, b *tsdbpb.RowBatch) error {
	defer r.store.blockedQueries.Add(-1)
	if r.store.blockedQueries.Add(1) > maxBlockedQueries {
		return metasrv.ErrNotReady.With("region %s: %d query results wait for their readers already, and there is no space for more: "+
			"read faster, or ask for less", r.region, maxBlockedQueries)
	}
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	since := time.Now()
	for {
		select {
		case <-a.spaceFreed:
			if added, err := a.add(b); added || err != nil {
				return err
			}
			since = time.Now()
		case now := <-ticker.C:
			if now.Sub(since) > stalledClientTimeout && r.walSize() > maxBlockedQueryWALBytes {
				return metasrv.ErrNotReady.With("region %s: nothing of the result was read for %s, while the region was written: "+
					"read faster, or ask for less", r.region, stalledClientTimeout)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// walSize returns the size in bytes of SQLite's write-ahead log, which grows while a running query
// blocks checkpoints.
func (r *Replica) walSize() int64 {
	info, err := os.Stat(r.path() + "-wal")
	if err != nil {
		return 0
	}
	return info.Size()
}

func streamBatches(ctx context.Context, f *sqliteFile, statement fragment, p *projection, yield func(*tsdbpb.RowBatch) error) error {
	b := batch.New(p.columns)
	err := p.scan(ctx, f, statement, func(row []any) error {
		if err := b.Append(row); err != nil {
			return fmt.Errorf("%w: a stored row doesn't fit the schema: %w", ErrDamaged, err)
		}
		if b.Len() < rowsPerBatch && b.Bytes() < bytesPerBatch {
			return nil
		}
		return yield(b.Take())
	})
	if err != nil || b.Len() == 0 {
		return err
	}
	return yield(b.Take())
}

// ApproxRowCount returns the approximate row count. The cached count drifts upward, because
// overwritten rows count twice. So the rows are counted again if the table is small or has had many
// writes. It returns ErrNotFound if the replica is dropped or replaced meanwhile.
func (r *Replica) ApproxRowCount(ctx context.Context) (uint64, error) {
	const cheap = 10_000
	r.mu.Lock()
	rows, uncounted := r.state.Rows, r.rowsSinceCount
	count := uncounted > 0 && r.damage == nil && r.table.Load().hasPrimaryKey() &&
		(rows < cheap || uncounted > rows/4) && time.Since(r.rowsCountedAt) > time.Second
	r.mu.Unlock()
	if !count {
		return rows, nil
	}
	// Cancel the count if the replica is dropped or replaced, because counting can take minutes.
	life := r.lifetimeContext()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(life, cancel)()
	err := r.withFile(func(f *sqliteFile) error {
		var n int64
		if err := f.reader.QueryRowContext(ctx, "SELECT count(*) FROM "+r.table.Load().source()).Scan(&n); err != nil {
			return fmt.Errorf("count rows of region %s: %w", r.region, err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.rowsSinceCount -= uncounted
		r.state.Rows = uint64(n) + r.rowsSinceCount
		r.rowsCountedAt = time.Now()
		rows = r.state.Rows
		return nil
	})
	if err != nil && life.Err() != nil {
		err = fmt.Errorf("count rows of region %s: %w", r.region, ErrNotFound)
	}
	return rows, err
}
