package store

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// writesPerChunk is the number of writes after which a series gets a new chunk. Each write rewrites
// the pages of its chunks, and each new chunk rewrites a page of their index.
const writesPerChunk = 20

// These size the buffer for a blob: by the number of its columns, up to a limit.
const typicalPackedBytes, maxPreallocatedBytes = 16, 128

// chunk describes a row of the table "chunks". The chunks of a series never overlap.
type chunk struct {
	id, minTime, maxTime int64
	sharedStrings        digest
	// writes estimates how many writes have added rows to the chunk.
	writes int
}

// chunkRow has the parts of a row that decide its chunk.
type chunkRow struct {
	// series has the values of chunkKey.
	series  []any
	time    int64
	strings []byte
}

// chunkWriter finds or creates the chunks for the rows of one batch.
type chunkWriter struct {
	replica *Replica
	tx      *sql.Tx
	// The statements are prepared when they are first needed.
	find, gap, insert, shorten *sql.Stmt
	// lastUndoTime is the latest time of a row that a rollback may restore.
	lastUndoTime int64
	// seen has the series of the earlier rows, which are not stored yet.
	seen map[digest]bool
}

// packRows converts the values from divide to the columns of a chunked file.
func (r *Replica) packRows(ctx context.Context, tx *sql.Tx, values map[string]*tsdbpb.ColumnValues, rows int) (map[string]*tsdbpb.ColumnValues, error) {
	t, w := r.table.Load(), chunkWriter{replica: r, tx: tx, seen: make(map[digest]bool, rows)}
	defer w.close()
	ctx = context.WithoutCancel(ctx) // otherwise the driver starts a goroutine for each statement
	strs, ids := t.pack(values, rows, stringsColumn), make([]int64, rows)
	strs.Nulls = make([]byte, rows/8+1)
	var key []*tsdbpb.ColumnValues
	for _, name := range t.chunkKey() {
		key = append(key, values[name])
	}
	series := make([]any, len(key))
	for row, at := range values[t.timeColumn()].GetTimestamps() {
		for k, c := range key {
			series[k] = "" // in a key column that is newer than the batch
			if c != nil {
				series[k] = toSQL(batch.Value(c, row))
			}
		}
		c, err := w.chunkOf(ctx, chunkRow{series, at, strs.ByteStrings[row]})
		if err != nil {
			return nil, err
		}
		if ids[row] = c.id; c.sharedStrings == digestOf(strs.ByteStrings[row]) {
			strs.Nulls[row/8] |= 1 << (row % 8)
		}
	}
	return map[string]*tsdbpb.ColumnValues{
		chunkColumn:    {Type: metasrvpb.DataType_DATA_TYPE_INT64, Int64S: ids},
		t.timeColumn(): values[t.timeColumn()],
		stringsColumn:  strs,
		fieldsColumn:   t.pack(values, rows, fieldsColumn),
	}, nil
}

// pack returns the values of the SQLite column blob.
func (t *table) pack(values map[string]*tsdbpb.ColumnValues, rows int, blob string) *tsdbpb.ColumnValues {
	var present []int
	for i, name := range t.names {
		if values[name] != nil && t.packedIn(i) == blob {
			present = append(present, i)
		}
	}
	slices.SortFunc(present, func(a, b int) int { return cmp.Compare(t.columnID(a), t.columnID(b)) })
	// Most blobs fit into their part of one buffer.
	size := min(len(present)*typicalPackedBytes, maxPreallocatedBytes)
	blobs, buffer := make([][]byte, rows), make([]byte, rows*size)
	for row := range blobs {
		blobs[row] = buffer[row*size:][:0:size]
	}
	for _, i := range present {
		id := t.columnID(i)
		for row, v := range batch.Values(values[t.names[i]]) {
			if blob != addedKeyColumn || v != "" {
				blobs[row] = packed(blobs[row]).with(id, toSQL(v))
			}
		}
	}
	return &tsdbpb.ColumnValues{Type: metasrvpb.DataType_DATA_TYPE_BYTES, ByteStrings: blobs}
}

func (w *chunkWriter) chunkOf(ctx context.Context, row chunkRow) (_ chunk, err error) {
	cache, key := &w.replica.store.chunks, w.replica.cacheKey(row.series)
	c, ok := cache.get(key)
	if !ok || row.time < c.minTime || row.time > c.maxTime {
		if c, err = w.findOrCreate(ctx, row); err != nil {
			return c, err
		}
	}
	if !w.seen[key] {
		if c.writes >= writesPerChunk {
			if c, err = w.split(ctx, c, row); err != nil {
				return c, err
			}
		}
		w.seen[key] = true
		c.writes++
	}
	cache.put(key, c)
	return c, nil
}

// findOrCreate returns the chunk that has the row's time. A new chunk fills the whole gap between
// its neighbours.
func (w *chunkWriter) findOrCreate(ctx context.Context, row chunkRow) (chunk, error) {
	if err := w.prepare(ctx); err != nil {
		return chunk{}, err
	}
	var next chunk
	var shared []byte
	args, gap := append(slices.Clip(row.series), row.time), chunk{maxTime: math.MaxInt64}
	switch err := w.find.QueryRowContext(ctx, args...).Scan(&next.id, &next.minTime, &next.maxTime, &shared, &next.writes); {
	case errors.Is(err, sql.ErrNoRows):
	case err != nil || next.minTime <= row.time:
		next.sharedStrings = digestOf(shared)
		return next, err
	default:
		gap.maxTime = next.minTime - 1
	}
	if err := w.gap.QueryRowContext(ctx, args...).Scan(&gap.minTime); err != nil {
		return gap, err
	}
	return w.create(ctx, gap, row)
}

// split ends c before the row, and returns a new chunk for the rest of its time. If c has a row of
// this time or later, split returns c, because rows never change their chunk.
func (w *chunkWriter) split(ctx context.Context, c chunk, row chunkRow) (chunk, error) {
	if err := w.prepare(ctx); err != nil || row.time <= max(c.minTime, w.lastUndoTime) {
		return c, err
	}
	if n, err := rowsAffected(w.shorten.ExecContext(ctx, row.time-1, c.id, row.time)); n == 0 {
		return c, err
	}
	return w.create(ctx, chunk{minTime: row.time, maxTime: c.maxTime}, row)
}

func (w *chunkWriter) create(ctx context.Context, c chunk, first chunkRow) (chunk, error) {
	result, err := w.insert.ExecContext(ctx, append(slices.Clip(first.series), c.minTime, c.maxTime, toSQL(first.strings))...)
	if err != nil {
		return c, err
	}
	c.sharedStrings = digestOf(first.strings)
	c.id, err = result.LastInsertId()
	return c, err
}

func (w *chunkWriter) prepare(ctx context.Context) (err error) {
	if w.find != nil {
		return nil
	}
	prepare := func(statement string) (prepared *sql.Stmt) {
		if err == nil {
			prepared, err = w.tx.PrepareContext(ctx, statement)
		}
		return prepared
	}
	t, minTime := w.replica.table.Load(), fmt.Sprint(int64(math.MinInt64))
	ofSeries := " FROM chunks WHERE " + joinColumns(t.chunkKey(), "%[1]s = ?", " AND ")
	rows := fmt.Sprintf("(SELECT count(*) FROM (SELECT 1 FROM data WHERE chunk = id LIMIT %d))", writesPerChunk)
	err = w.tx.QueryRowContext(ctx, "SELECT coalesce(max("+t.timeColumn()+"), "+minTime+") FROM undo").Scan(&w.lastUndoTime)
	w.find = prepare("SELECT id, min_time, max_time, shared_strings, " + rows + ofSeries + " AND max_time >= ? ORDER BY max_time LIMIT 1")
	w.gap = prepare("SELECT coalesce(max(max_time) + 1, " + minTime + ")" + ofSeries + " AND max_time < ?")
	w.insert = prepare("INSERT INTO chunks VALUES (NULL, " + strings.Repeat("?, ", len(t.chunkKey())) + "?, ?, ?)")
	w.shorten = prepare("UPDATE chunks SET max_time = ? WHERE id = ? AND NOT EXISTS (SELECT 1 FROM data WHERE chunk = id AND " + t.timeColumn() + " >= ?)")
	return err
}

func (w *chunkWriter) close() {
	for _, statement := range []*sql.Stmt{w.find, w.gap, w.insert, w.shorten} {
		if statement != nil {
			_ = statement.Close() // only the commit's error matters
		}
	}
}
