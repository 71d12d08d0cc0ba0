package engine

import (
	"errors"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	"github.com/metasrv/metasrv/examples/tsdb/internal/rowsize"
)

// Inserter implements sql.InsertableTable.
func (t *table) Inserter(*sql.Context) sql.RowInserter { return t.newInserter(false) }

// Replacer implements sql.ReplaceableTable.
func (t *table) Replacer(*sql.Context) sql.RowReplacer { return t.newInserter(true) }

func (t *table) newInserter(replace bool) *inserter {
	return &inserter{table: t, replace: replace, rows: sparse.New(t.t.Schema), reservation: t.store.Reserve()}
}

// inserter collects the rows of a statement and writes them when the statement is complete. New
// rows replace stored rows with the same primary key. If two rows of an INSERT have the same
// primary key, the statement fails. In a REPLACE, the last row is kept.
type inserter struct {
	table   *table
	replace bool
	rows    *sparse.Rows
	times   storedTimes
	// reservation is the buffered rows' share of the frontend's memory budget.
	reservation *cluster.Reservation
}

// StatementBegin implements sql.EditOpenerCloser.
func (in *inserter) StatementBegin(ctx *sql.Context) {
	in.reset()
	if s, ok := ctx.Session.(*session); ok {
		s.inserter = in
	}
}

// DiscardChanges implements sql.EditOpenerCloser.
func (in *inserter) DiscardChanges(*sql.Context, error) error {
	in.reset()
	return nil
}

// StatementComplete implements sql.EditOpenerCloser.
func (in *inserter) StatementComplete(ctx *sql.Context) error {
	defer in.reset()
	if in.rows.Len() == 0 {
		return nil
	}
	err := in.table.store.Write(ctx, cluster.InsertFor(in.table.store, in.table.t, in.rows))
	if !cluster.StoredNothing(err) {
		markSessionWritten(ctx)
	}
	return toMySQLError(err)
}

func (in *inserter) reset() {
	in.rows, in.times = sparse.New(in.table.t.Schema), storedTimes{}
	in.reservation.Release()
}

// Insert implements sql.RowInserter.
func (in *inserter) Insert(ctx *sql.Context, row sql.Row) error {
	stored, before := make([]any, len(row)), in.rows.MemoryBytes()
	for i, c := range in.table.columns {
		v, err := column.Encode(ctx, c.GetType(), row[i])
		if err != nil {
			return sqlError(erDataOutOfRange, "22003", "column %s: %s", c.GetName(), err)
		}
		stored[i] = v
	}
	if err := in.restoreTimes(stored); err != nil {
		return err
	}
	cells, err := in.rows.FromDense(stored, nil)
	if err != nil {
		return toMySQLError(err)
	}
	if cells.TextBytes() > rowsize.Max {
		return sqlError(erTooBigRowSize, "42000", "row %d: %s", in.rows.Len()+1, rowsize.ErrTooLarge)
	}
	if in.rows.Put(cells, false) && !in.replace {
		return sqlError(mysql.ERDupEntry, "23000",
			"two rows of the statement have the same primary key, the second is row %d: use REPLACE to keep the last", in.rows.Len()+1)
	}
	err = in.reservation.Grow(in.rows.MemoryBytes() - before)
	if errors.Is(err, cluster.ErrWriteTooLarge) {
		return sqlError(mysql.ERNetPacketTooLarge, "08S01", "%s: split the statement", err)
	}
	return toMySQLError(err)
}

// Delete implements sql.RowDeleter, which REPLACE requires. It is never called, because REPLACE
// deletes a row only after a duplicate-key error, and this inserter overwrites duplicates.
func (in *inserter) Delete(*sql.Context, sql.Row) error {
	return notSupported("DELETE is not supported")
}

// Close implements sql.Closer.
func (in *inserter) Close(ctx *sql.Context) error {
	if s, ok := ctx.Session.(*session); ok {
		s.inserter = nil
	}
	in.reset()
	return nil
}
