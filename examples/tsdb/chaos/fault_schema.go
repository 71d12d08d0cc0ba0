package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// catalogFaults change tables without a procedure, so they also hit splits and merges.
var catalogFaults = []fault{
	{"table: alter", 12, alterLatest},
	{"table: drop and undrop", 1, dropAndUndrop},
}

const (
	// fixedColumns is the number of columns with which the table "latest" is created.
	fixedColumns = 4
	// markedRows is the number of rows that get a value in its extra column.
	markedRows = 8
)

// columnHistory tracks the extra column of the table "latest". Each added column has a unique mark,
// which is its comment and its only value. One goroutine at a time may use the history.
type columnHistory struct {
	added int
	// marks has the mark of each column id.
	marks map[uint64]string
	// current is the column, or nil. written is true if its values were acknowledged.
	current *metasrvpb.Column
	written bool
	// dropping is true if the column may have been dropped.
	dropping bool
}

// observe records the table's schema. It fails if a column id returns, or a column vanishes.
func (h *columnHistory) observe(s *metasrvpb.TableSchema) error {
	var c *metasrvpb.Column
	if len(s.GetColumns()) > fixedColumns {
		c = s.GetColumns()[fixedColumns]
	}
	switch mark, known := h.marks[c.GetId()]; {
	case c.GetComment() == h.current.GetComment():
		h.current = c
		return nil
	case known:
		return fmt.Errorf("the id %d of the dropped column %s is used by %s", c.GetId(), mark, c.GetComment())
	case h.current != nil && !h.dropping:
		return fmt.Errorf("the column %s has vanished", h.current.GetComment())
	case c != nil:
		h.marks[c.GetId()] = c.GetComment()
	}
	h.current, h.written, h.dropping = c, false, false
	return nil
}

// nextChange adds, renames or drops the column. Names repeat.
func (h *columnHistory) nextChange(r *rand.Rand) *metasrvpb.TableChange {
	switch name := h.current.GetName(); {
	case h.current == nil:
		h.added++
		return schema.AddColumn(&metasrvpb.Column{Name: "extra", Type: metasrvpb.DataType_DATA_TYPE_STRING, Nullable: true, Comment: fmt.Sprintf("<%d>", h.added)})
	case r.IntN(3) == 0:
		h.dropping = true
		return schema.DropColumn(name)
	case name == "extra":
		return schema.RenameColumn(name, "renamed")
	default:
		return schema.RenameColumn(name, "extra")
	}
}

// check returns an error if the column has a value of a dropped column, or has lost one.
func (h *columnHistory) check(values []string) error {
	mark := h.current.GetComment()
	if strings.Join(values, "") != strings.Repeat(mark, len(values)) || h.written && len(values) != markedRows {
		return fmt.Errorf("the column %s has the values %v", mark, values)
	}
	return nil
}

// alterLatest changes the extra column. Then it checks and writes the column's values.
func alterLatest(ctx context.Context, f *faultInjector, r *rand.Rand) string {
	ctx, cancel := context.WithTimeout(ctx, 6*time.Second)
	defer cancel()
	table, err := f.observeSchema(ctx)
	if err != nil {
		return ""
	}
	change := f.columns.nextChange(r)
	resp, err := f.client.Catalog().ChangeTable(ctx, &metasrvpb.ChangeTableRequest{
		TableName: table.GetTableName(), ExpectedSchemaVersion: table.GetSchemaVersion(), Changes: []*metasrvpb.TableChange{change},
	})
	if errors.Is(err, metasrv.ErrInvalidArgument) {
		f.reportViolation(fmt.Errorf("%v: %w", change, err))
	}
	if refusal := f.checkRefusal(err, f.hasOldDatanodes()); err != nil {
		return refusal
	}
	f.reportIfError(f.columns.observe(resp.GetTable().GetSchema()))
	if f.columns.current == nil || !loadgen.Sleep(ctx, 100*time.Millisecond) {
		return change.String()
	}
	if err := f.checkAndMarkColumn(ctx, f.dbs[r.IntN(len(f.dbs))]); err != nil {
		return fmt.Sprintf("%v, then %v", change, err)
	}
	return fmt.Sprintf("%v, with its values", change)
}

// checkAndMarkColumn checks the extra column, and gives it values if it has none.
func (f *faultInjector) checkAndMarkColumn(ctx context.Context, db *sql.DB) error {
	if err := f.checkColumn(ctx, db); err != nil || f.columns.written {
		return err
	}
	c, rows := f.columns.current, make([]string, markedRows)
	for i := range rows {
		rows[i] = fmt.Sprintf("(%d, %d, '2026-01-01 00:00:00', '%s')", numWriters+i, c.GetId(), c.GetComment())
	}
	_, err := db.ExecContext(ctx, fmt.Sprintf("INSERT INTO latest (writer, k, ts, %s) VALUES %s", c.GetName(), strings.Join(rows, ", ")))
	f.columns.written = err == nil
	return err
}

// observeSchema reads the table "latest", and checks its columns.
func (c *chaosRun) observeSchema(ctx context.Context) (*metasrvpb.Table, error) {
	resp, err := c.client.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableName: tableName("latest")})
	if err == nil {
		c.reportIfError(c.columns.observe(resp.GetTable().GetSchema()))
	}
	return resp.GetTable(), err
}

// checkColumn reports wrong values of the extra column. It returns an error if db can't read them.
func (c *chaosRun) checkColumn(ctx context.Context, db *sql.DB) error {
	column := c.columns.current
	var name, definition string
	if err := db.QueryRowContext(ctx, "SHOW CREATE TABLE latest").Scan(&name, &definition); err != nil || column == nil {
		return err
	}
	if !strings.Contains(definition, column.GetComment()) {
		return fmt.Errorf("the frontend doesn't know the column %s", column.GetComment())
	}
	var values []string
	err := queryRows(ctx, db, fmt.Sprintf("SELECT %s FROM latest WHERE %[1]s IS NOT NULL", column.GetName()), func(rows *sql.Rows) error {
		values = append(values, "")
		return rows.Scan(&values[len(values)-1])
	})
	if wrong := c.columns.check(values); err == nil && wrong != nil {
		c.reportWrongData(wrong)
	}
	return err
}
