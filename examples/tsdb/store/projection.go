package store

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// projection reads some columns of a table. It unpacks each blob once, however many of them it has.
type projection struct {
	columns []*metasrvpb.Column
	// selected has the SQLite expressions to select: one for each entry of plain, then the blobs.
	selected []string
	// plain and packed have positions in columns.
	plain  []int
	packed map[uint64][]int
	// defaults has the values for the columns that a blob lacks. row is the result of decode.
	defaults, row []any
}

func (t *table) project(names []string) (*projection, error) {
	p := &projection{packed: map[uint64][]int{}, defaults: make([]any, len(names)), row: make([]any, len(names))}
	var blobs []string
	for position, name := range names {
		i, ok := t.index[name]
		if !ok {
			return nil, unknownColumnError("columns", name)
		}
		p.columns = append(p.columns, t.schema.GetColumns()[i])
		blob := t.packedIn(i)
		switch blob {
		case "":
			p.selected, p.plain = append(p.selected, t.names[i]), append(p.plain, position)
			continue
		case addedKeyColumn:
			p.defaults[position] = ""
		}
		blobs = append(blobs, blobSQL(blob))
		p.packed[t.columnID(i)] = append(p.packed[t.columnID(i)], position)
	}
	slices.Sort(blobs)
	p.selected = append(p.selected, slices.Compact(blobs)...)
	return p, nil
}

func (t *table) projectAll() (*projection, error) {
	var names []string
	for _, c := range t.schema.GetColumns() {
		names = append(names, c.GetName())
	}
	return t.project(names)
}

func (p *projection) selectSQL() string { return "SELECT " + cmp.Or(commaList(p.selected), "NULL") }

// decode converts the values of p.selected to a row of package batch, which the next call reuses.
func (p *projection) decode(stored []any) (_ []any, err error) {
	copy(p.row, p.defaults)
	for i, position := range p.plain {
		p.row[position] = stored[i]
	}
	for _, blob := range stored[len(p.plain):] {
		err := eachPacked(blob, func(id uint64, v packedValue) (err error) {
			for _, position := range p.packed[id] {
				p.row[position], err = v.as(sqlTypes[p.columns[position].GetType()])
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	for i, c := range p.columns {
		if p.row[i], err = fromSQL(p.row[i], c.GetType()); err != nil {
			return nil, err
		}
	}
	return p.row, nil
}

// scan runs a statement that selects p.selected, and calls fn with each decoded row.
func (p *projection) scan(ctx context.Context, f *sqliteFile, statement fragment, fn func(row []any) error) error {
	run := forEachRawRow
	if statement.isCached {
		run = f.seeks.forEachRow
	}
	return run(ctx, f.reader, statement, func(stored []any) error {
		row, err := p.decode(stored)
		if err != nil {
			return err
		}
		return fn(row)
	})
}

// forEachRawRow reads from the driver directly, because sql.Rows takes locks and converts values
// for each row.
func forEachRawRow(ctx context.Context, db *sql.DB, statement fragment, fn func(row []any) error) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // only returns the connection to the pool
	named := make([]driver.NamedValue, len(statement.args))
	for i, v := range statement.args {
		named[i] = driver.NamedValue{Ordinal: i + 1, Value: v}
	}
	return conn.Raw(func(c any) error {
		rows, err := c.(driver.QueryerContext).QueryContext(ctx, statement.text, named)
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		defer func() { _ = rows.Close() }() // Next reports any error
		values, stored := make([]driver.Value, len(rows.Columns())), make([]any, len(rows.Columns()))
		for {
			err := rows.Next(values)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err := cmp.Or(ctx.Err(), err); err != nil {
				return err
			}
			for i := range stored {
				stored[i] = values[i]
			}
			if err := fn(stored); err != nil {
				return err
			}
		}
	})
}
