package engine

import (
	"fmt"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
)

// maxStatementBytes limits the size of the rows that one statement may write.
const maxStatementBytes = 256 << 20

// Inserter implements sql.InsertableTable.
func (t *table) Inserter(*sql.Context) sql.RowInserter { return t.newInserter(false) }

// Replacer implements sql.ReplaceableTable.
func (t *table) Replacer(*sql.Context) sql.RowReplacer { return t.newInserter(true) }

func (t *table) newInserter(replace bool) *inserter {
	in := &inserter{table: t, replace: replace, reservation: t.store.Reserve()}
	for _, k := range t.t.Schema.GetPrimaryKey() {
		if _, i := t.t.Column(k); i >= 0 {
			in.keyColumns = append(in.keyColumns, i)
		}
	}
	return in
}

// inserter collects the rows of a statement and writes them when the statement is complete. New
// rows replace stored rows with the same primary key. If two rows of an INSERT have the same
// primary key, the statement fails. In a REPLACE, the last row is kept.
type inserter struct {
	table   *table
	replace bool
	// keyColumns lists the indexes of the primary key columns.
	keyColumns    []int
	rowIndexByKey map[string]int
	rows          [][]any
	size          int
	// reservation is the buffered rows' share of the frontend's memory budget.
	reservation *cluster.Reservation
}

// StatementBegin implements sql.EditOpenerCloser.
func (in *inserter) StatementBegin(*sql.Context) { in.reset() }

// DiscardChanges implements sql.EditOpenerCloser.
func (in *inserter) DiscardChanges(*sql.Context, error) error {
	in.reset()
	return nil
}

// StatementComplete implements sql.EditOpenerCloser.
func (in *inserter) StatementComplete(ctx *sql.Context) error {
	defer in.reset()
	if len(in.rows) == 0 {
		return nil
	}
	err := in.table.store.Write(ctx, cluster.Insert{Table: in.table.t, Rows: in.rows})
	if !cluster.StoredNothing(err) {
		markSessionWritten(ctx)
	}
	return toMySQLError(err)
}

func (in *inserter) reset() {
	in.rowIndexByKey, in.rows, in.size = map[string]int{}, nil, 0
	in.reservation.Release()
}

// Insert implements sql.RowInserter.
func (in *inserter) Insert(ctx *sql.Context, row sql.Row) error {
	stored, before := make([]any, len(row)), in.size
	for i, c := range in.table.columns {
		v, err := column.Encode(ctx, c.GetType(), row[i])
		if err != nil {
			return sqlError(erDataOutOfRange, "22003", "column %s: %s", c.GetName(), err)
		}
		stored[i] = v
		in.size += approxValueSize(v)
	}
	if in.size > maxStatementBytes {
		return sqlError(mysql.ERNetPacketTooLarge, "08S01",
			"the statement writes more than %d bytes: split it", maxStatementBytes)
	}
	if err := in.reservation.Grow(in.size - before); err != nil {
		return toMySQLError(err)
	}
	return in.add(stored)
}

func (in *inserter) add(row []any) error {
	if len(in.keyColumns) == 0 {
		in.rows = append(in.rows, row)
		return nil
	}
	key := encodePrimaryKey(row, in.keyColumns)
	at, twice := in.rowIndexByKey[key]
	switch {
	case twice && !in.replace:
		return sqlError(mysql.ERDupEntry, "23000",
			"two rows of the statement have the same primary key, the second is row %d: use REPLACE to keep the last", len(in.rows)+1)
	case twice:
		in.rows[at] = row
	default:
		in.rowIndexByKey[key] = len(in.rows)
		in.rows = append(in.rows, row)
	}
	return nil
}

func encodePrimaryKey(row []any, key []int) string {
	var b []byte
	for _, i := range key {
		s := fmt.Sprint(row[i])
		b = fmt.Appendf(b, "%d:%s", len(s), s)
	}
	return string(b)
}

func approxValueSize(v any) int {
	const word = 16
	switch s := v.(type) {
	case string:
		return word + len(s)
	case []byte:
		return word + len(s)
	}
	return word
}

// Delete implements sql.RowDeleter, which REPLACE requires. It is never called, because REPLACE
// deletes a row only after a duplicate-key error, and this inserter overwrites duplicates.
func (in *inserter) Delete(*sql.Context, sql.Row) error {
	return notSupported("DELETE is not supported")
}

// Close implements sql.Closer.
func (in *inserter) Close(*sql.Context) error {
	in.reset()
	return nil
}
