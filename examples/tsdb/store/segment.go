package store

import (
	"context"
	"database/sql"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// segment is an SQLite table with rows of a replica, and its undo table.
//
// SQLite can't extend a primary key without rewriting all rows. So rows with a value in an added
// key column go into a second segment, whose key ends with addedKeyColumn.
type segment struct {
	data, undo string
	// extended is true for the second segment.
	extended bool
}

var (
	baseSegment     = segment{data: "data", undo: "undo"}
	extendedSegment = segment{data: "extended_data", undo: "extended_undo", extended: true}
)

// addedKeyColumn encodes a row's added key columns. Empty values are left out, so that another key
// column changes no stored row.
const addedKeyColumn = "added_key"

func (t *table) segments() []segment {
	if len(t.addedKey) == 0 || t.chunked {
		return []segment{baseSegment}
	}
	return []segment{baseSegment, extendedSegment}
}

// source returns the operand of FROM that has all rows.
func (t *table) source() string {
	if len(t.segments()) == 1 {
		return baseSegment.data
	}
	return fmt.Sprintf("(SELECT %[1]s FROM %s UNION ALL SELECT %[1]s FROM %[3]s)", commaList(t.names), baseSegment.data, extendedSegment.data)
}

// key returns the SQLite columns that identify a row of g.
func (t *table) key(g segment) []string {
	switch {
	case !t.hasPrimaryKey():
		return []string{"rowid"}
	case t.chunked:
		return []string{chunkColumn, t.timeColumn()}
	case g.extended:
		return append(t.baseKey(), addedKeyColumn)
	}
	return t.baseKey()
}

// baseKey returns the SQLite names of the primary key of the base schema.
func (t *table) baseKey() (key []string) {
	for _, name := range t.base.GetPrimaryKey() {
		key = append(key, t.names[t.index[name]])
	}
	return key
}

// undoColumns returns the SQLite columns that are needed to restore a row of g.
func (t *table) undoColumns(g segment) []string {
	if t.chunked {
		return append(t.key(g), stringsColumn, fieldsColumn)
	}
	all := slices.Concat(t.key(g), t.names, slices.Collect(maps.Keys(t.fillers)))
	slices.Sort(all)
	return slices.Compact(all)
}

// segmentRows is the part of a batch that belongs into one segment.
type segmentRows struct {
	segment
	table *table
	// values has the columns of the whole batch by their SQLite names. rows indexes them.
	values map[string]*tsdbpb.ColumnValues
	rows   []int
}

// eachSegment calls fn with the rows of a log record that belong into each segment.
func (r *Replica) eachSegment(ctx context.Context, tx *sql.Tx, b *tsdbpb.RowBatch, fn func(segmentRows) error) error {
	t := r.table.Load()
	return t.divide(b, func(p segmentRows) (err error) {
		if t.chunked {
			if p.values, err = r.packRows(ctx, tx, p.values, len(p.rows)); err != nil {
				return err
			}
		}
		return fn(p)
	})
}

// valuesByName returns the columns of a log record by their SQLite names, except for dropped ones.
func (t *table) valuesByName(b *tsdbpb.RowBatch) map[string]*tsdbpb.ColumnValues {
	values := map[string]*tsdbpb.ColumnValues{}
	for _, c := range b.GetColumns() {
		if i, ok := t.indexOfLogged(c); ok {
			values[t.names[i]] = c
		}
	}
	return values
}

// divide calls fn with the rows of a log record in each segment. Their values are not packed.
func (t *table) divide(b *tsdbpb.RowBatch, fn func(segmentRows) error) error {
	values, rows := t.valuesByName(b), int(b.GetRowCount())
	if t.chunked {
		values[addedKeyColumn] = t.pack(values, rows, addedKeyColumn)
		all := segmentRows{baseSegment, t, values, make([]int, rows)}
		for row := range all.rows {
			all.rows[row] = row
		}
		return fn(all)
	}
	keys := t.encodeAddedKeys(values, rows)
	base, extended := segmentRows{baseSegment, t, values, nil}, segmentRows{extendedSegment, t, maps.Clone(values), nil}
	extended.values[addedKeyColumn] = &tsdbpb.ColumnValues{Type: metasrvpb.DataType_DATA_TYPE_BYTES, ByteStrings: keys}
	for row, key := range keys {
		if key == nil {
			base.rows = append(base.rows, row)
		} else {
			extended.rows = append(extended.rows, row)
		}
	}
	for _, p := range []segmentRows{base, extended} {
		if len(p.rows) > 0 {
			if err := fn(p); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *table) encodeAddedKeys(values map[string]*tsdbpb.ColumnValues, rows int) [][]byte {
	keys := make([][]byte, rows)
	for _, i := range t.addedKey {
		for row, text := range values[t.names[i]].GetStrings() {
			if text != "" {
				key := binary.AppendUvarint(keys[row], t.schema.GetColumns()[i].GetId())
				keys[row] = append(binary.AppendUvarint(key, uint64(len(text))), text...)
			}
		}
	}
	return keys
}

// insertColumns returns the SQLite columns that an insert must name. The others get their default.
func (p segmentRows) insertColumns() []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(p.values)), maps.Keys(p.table.fillers))
	slices.Sort(all)
	return slices.Compact(all)
}

// exec runs the statement "before VALUES … after" over the given columns of the rows, in batches.
// It returns the number of changed rows.
func (p segmentRows) exec(ctx context.Context, tx *sql.Tx, before string, columns []string, after string) (changed int, err error) {
	placeholders := ",(?" + strings.Repeat(",?", len(columns)-1) + ")"
	var statement *sql.Stmt
	preparedRows := 0
	for rows := range slices.Chunk(p.rows, max(1, valuesPerInsert/len(columns))) {
		if len(rows) != preparedRows {
			prepared, err := tx.PrepareContext(ctx, before+" VALUES "+strings.Repeat(placeholders, len(rows))[1:]+after)
			if err != nil {
				return 0, err
			}
			defer func() { _ = prepared.Close() }() // only the commit's error matters
			statement, preparedRows = prepared, len(rows)
		}
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		// With a context that can end, the driver starts a goroutine for each statement.
		n, err := rowsAffected(statement.ExecContext(context.WithoutCancel(ctx), p.args(columns, rows)...))
		if err != nil {
			return 0, err
		}
		changed += int(n)
	}
	return changed, nil
}

func (p segmentRows) args(columns []string, rows []int) []any {
	args := make([]any, len(rows)*len(columns))
	for i, name := range columns {
		c, v := p.values[name], p.table.fillers[name]
		for k, row := range rows {
			if c != nil {
				v = toSQL(batch.Value(c, row))
			}
			args[k*len(columns)+i] = v
		}
	}
	return args
}

func rowsAffected(result sql.Result, err error) (uint64, error) {
	if err != nil {
		return 0, err
	}
	n, err := result.RowsAffected()
	return uint64(max(0, n)), err
}

func commaList(items []string) string { return strings.Join(items, ", ") }
