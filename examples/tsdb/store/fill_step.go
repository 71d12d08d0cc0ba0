package store

import (
	"context"
	"database/sql"
	"errors"
	"slices"
)

// fillStep copies a part of one source, in one transaction of the target.
type fillStep struct {
	fill
	// index is the position of the source in sources, and source is its table.
	index    int
	source   *table
	from, to *sql.Tx
	// state is the target's state.
	state *State
}

func (s fillStep) run(ctx context.Context, progress []sourceProgress) error {
	p := &progress[s.index]
	id, err := readCaptureID(ctx, s.from)
	switch {
	case err != nil:
		return err
	case s.sources[s.index].table.Load() != s.source:
		return nil // the snapshot may have newer columns, which the next step knows
	case id == "" || p.CaptureID != "" && p.CaptureID != id:
		clear(progress) // changes are missing
		return s.emptyTarget(ctx)
	}
	exact, err := s.copyWriteIDs(ctx, &p.WriteIDs)
	if err != nil {
		return err
	}
	for i, g := range s.source.segments() {
		hasRows, err := s.copyRows(ctx, g, &p.Segments[i])
		if err != nil {
			return err
		}
		exact = exact && hasRows
	}
	state, err := readState(ctx, s.from)
	p.CaptureID, p.Exact, p.End = id, exact, state.LastPosition()
	return err
}

func (s fillStep) emptyTarget(ctx context.Context) error {
	statements := []string{"DELETE FROM writes"}
	for _, g := range s.target.table.Load().segments() {
		statements = append(statements, "DELETE FROM "+g.data)
	}
	s.state.Rows = 0
	return execAll(ctx, s.to, statements...)
}

// copyWriteIDs gives the ids negative sequence numbers, so they expire with the first log entry.
func (s fillStep) copyWriteIDs(ctx context.Context, c *tableCursor) (exact bool, err error) {
	// The end of the transaction closes the statements.
	insert, err := s.to.PrepareContext(ctx, "INSERT OR IGNORE INTO writes VALUES (coalesce((SELECT min(seq) FROM writes), 0) - 1, ?)")
	remove, failed := s.to.PrepareContext(ctx, "DELETE FROM writes WHERE write_id = ?")
	if err := errors.Join(err, failed); err != nil {
		return false, err
	}
	brief := context.WithoutCancel(ctx) // or the driver starts a goroutine for each id
	return writeIDTable().copyTo(ctx, s.from, c, s.stepRows, func(row capturedRow) error {
		statement := insert
		if row.deleted {
			statement = remove
		}
		_, err := statement.ExecContext(brief, row.key...)
		return err
	})
}

func (s fillStep) copyRows(ctx context.Context, g segment, c *tableCursor) (exact bool, err error) {
	for _, name := range s.keys.Columns() {
		if _, ok := s.source.index[name]; ok && s.source.hasPrimaryKey() && !slices.Contains(s.source.schema.GetPrimaryKey(), name) {
			return false, errors.New("partition column " + name + " is not in the primary key") // so regions may share a key
		}
	}
	p, err := s.source.projectAll()
	if err != nil {
		return false, err
	}
	rows, source := newRowCopier(s, g, p), s.source.captured(g)
	source.columns = p.selected
	exact, err = source.copyTo(ctx, s.from, c, s.stepRows, func(row capturedRow) error { return rows.add(ctx, row) })
	if err != nil {
		return false, err
	}
	return exact, rows.flush(ctx)
}
