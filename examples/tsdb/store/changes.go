package store

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
)

// captureKey is in the meta table while triggers capture the changes of a replica. Its value is
// random, so a target notices if the capture has been interrupted.
const captureKey = "capture"

// capturedTable is an SQLite table that the targets of a split or merge copy. Meanwhile, triggers
// add the key of each changed row to the table <name>_changes, as the columns k0, k1 and so on.
type capturedTable struct {
	name string
	// key identifies a row, and columns are copied.
	key, columns []string
	// chunked is true if some columns are in the table "chunks".
	chunked bool
}

func writeIDTable() capturedTable { return capturedTable{name: "writes", key: []string{"write_id"}} }

func (t *table) captured(g segment) capturedTable {
	return capturedTable{name: g.data, key: t.key(g), chunked: t.chunked}
}

// joinChunk returns the join that adds the columns of the chunk with the given id, if t needs it.
func (t capturedTable) joinChunk(id string) string {
	if !t.chunked {
		return ""
	}
	return " CROSS JOIN chunks ON id = " + id
}

// joinColumns formats each name with its index, and joins the results.
func joinColumns(names []string, format, separator string) string {
	parts := make([]string, len(names))
	for i, name := range names {
		parts[i] = fmt.Sprintf(format, name, i)
	}
	return strings.Join(parts, separator)
}

// hasTargets reports whether the region is being replaced by other regions.
func (s State) hasTargets() bool { return len(s.Config.GetLineage().GetTargets()) > 0 }

// readCaptureID returns the value of captureKey, or "".
func readCaptureID(ctx context.Context, q querier) (id string, err error) {
	err = q.QueryRowContext(ctx, "SELECT coalesce(max(value), '') FROM meta WHERE key = ?", captureKey).Scan(&id)
	return id, err
}

// startCapture begins to capture changes, unless it has begun before. The capture ends when the
// configuration names no targets.
func (r *Replica) startCapture(ctx context.Context) error {
	return r.update(ctx, 0, func(tx *sql.Tx, s *State) error {
		if !s.hasTargets() {
			return metasrv.ErrNotReady.With("region %s is not being split or merged", r.region)
		}
		if _, err := tx.ExecContext(ctx, "INSERT OR IGNORE INTO meta VALUES (?, ?)", captureKey, rand.Text()); err != nil {
			return err
		}
		return r.table.Load().ensureTriggers(ctx, tx)
	})
}

// ensureTriggers creates the missing tables and triggers of a running capture.
func (t *table) ensureTriggers(ctx context.Context, tx *sql.Tx) error {
	if id, err := readCaptureID(ctx, tx); id == "" {
		return err
	}
	tables := []capturedTable{writeIDTable()}
	for _, g := range t.segments() {
		tables = append(tables, t.captured(g))
	}
	for _, c := range tables {
		changes := c.name + "_changes"
		script := "CREATE TABLE IF NOT EXISTS " + changes + " (n INTEGER PRIMARY KEY, " + joinColumns(c.key, "k%[2]d", ", ") + ");"
		for event, row := range capturedEvents() {
			script += fmt.Sprintf("CREATE TRIGGER IF NOT EXISTS %[1]s_%[2]s AFTER %[2]s ON %[1]s BEGIN INSERT INTO %[3]s VALUES (NULL, %[4]s); END;",
				c.name, event, changes, joinColumns(c.key, row+".%[1]s", ", "))
		}
		if _, err := tx.ExecContext(ctx, script); err != nil {
			return err
		}
	}
	return nil
}

// capturedEvents maps each event to the row that has its key. No update changes a key.
func capturedEvents() map[string]string {
	return map[string]string{"insert": "new", "update": "new", "delete": "old"}
}

// stopCapture removes the triggers and the captured changes, if there are any.
func stopCapture(ctx context.Context, tx *sql.Tx) error {
	script := "DELETE FROM meta WHERE key = '" + captureKey + "';"
	for _, name := range []string{baseSegment.data, extendedSegment.data, writeIDTable().name} {
		for event := range capturedEvents() {
			script += "DROP TRIGGER IF EXISTS " + name + "_" + event + ";"
		}
		script += "DROP TABLE IF EXISTS " + name + "_changes;"
	}
	_, err := tx.ExecContext(ctx, script)
	return err
}

// tableCursor is the progress of the copy of a capturedTable. The copy first scans the table in
// key order. Then it copies each row again that has changed since the start of the scan.
type tableCursor struct {
	// Key is the last scanned key, or nil before the scan.
	Key     []any
	Scanned bool
	// Change is the number of the last change that the copy has.
	Change int64
}

// capturedRow is a row of a capturedTable, as SQLite's values. Its slices are reused.
type capturedRow struct {
	key, values []any
	// deleted is true if the row is gone. Only the values from its chunk are set then.
	deleted bool
	// changed is true if the copy may have an earlier version of the row.
	changed bool
}

// copyTo advances c by at most limit rows, and reports whether the copy equals the table in tx.
func (t capturedTable) copyTo(ctx context.Context, tx *sql.Tx, c *tableCursor, limit int, yield func(capturedRow) error) (exact bool, err error) {
	var last int64
	if err := tx.QueryRowContext(ctx, "SELECT coalesce(max(n), 0) FROM "+t.name+"_changes").Scan(&last); err != nil {
		return false, err
	}
	if c.Scanned {
		err = t.copyChanges(ctx, tx, c, min(last, c.Change+int64(limit)), yield)
	} else {
		if c.Key == nil {
			c.Change = last
		}
		err = t.scan(ctx, tx, c, limit, yield)
	}
	return c.Scanned && c.Change == last, err
}

func (t capturedTable) scan(ctx context.Context, tx *sql.Tx, c *tableCursor, limit int, yield func(capturedRow) error) error {
	statement := "SELECT " + commaList(slices.Concat(t.key, t.columns)) + " FROM " + t.name + t.joinChunk(chunkColumn)
	if n := len(c.Key); n > 0 {
		statement += " WHERE (" + commaList(t.key) + ") > (?" + strings.Repeat(", ?", n-1) + ")"
	}
	statement += fmt.Sprintf(" ORDER BY %s LIMIT %d", commaList(t.key), limit)
	err := forEachRow(ctx, tx, statement, slices.Clone(c.Key), func(row []any) error {
		c.Key, limit = append(c.Key[:0], row[:len(t.key)]...), limit-1
		return yield(capturedRow{key: c.Key, values: row[len(t.key):]})
	})
	c.Scanned = limit > 0
	return err
}

func (t capturedTable) copyChanges(ctx context.Context, tx *sql.Tx, c *tableCursor, through int64, yield func(capturedRow) error) error {
	// The order matters, because a deleted row may come back in another chunk.
	keys := fmt.Sprintf("SELECT %[1]s FROM %[2]s_changes WHERE n > ? AND n <= ? GROUP BY %[1]s ORDER BY max(n) LIMIT -1",
		joinColumns(t.key, "k%[2]d", ", "), t.name)
	statement := fmt.Sprintf("SELECT c.*, %s FROM (%s) AS c%s LEFT JOIN %s AS t ON %s",
		commaList(append([]string{"t." + t.key[0]}, t.columns...)), keys, t.joinChunk("k0"), t.name, joinColumns(t.key, "t.%s = c.k%d", " AND "))
	err := forEachRow(ctx, tx, statement, []any{c.Change, through}, func(values []any) error {
		n := len(t.key)
		return yield(capturedRow{key: values[:n], values: values[n+1:], deleted: values[n] == nil, changed: true})
	})
	c.Change = through
	return err
}

// forEachRow calls fn with each row of a query.
func forEachRow(ctx context.Context, tx *sql.Tx, statement string, args []any, fn func(row []any) error) error {
	for i, v := range args {
		args[i] = toSQL(v) // an empty blob must not become NULL
	}
	rows, err := tx.QueryContext(ctx, statement, args...)
	if err != nil {
		return err
	}
	return consumeRows(rows, fn)
}

// consumeRows calls fn with each row, and closes rows.
func consumeRows(rows *sql.Rows, fn func(row []any) error) error {
	defer func() { _ = rows.Close() }() // rows.Err reports any error
	names, err := rows.Columns()
	if err != nil {
		return err
	}
	row, targets := make([]any, len(names)), make([]any, len(names))
	for i := range row {
		targets[i] = &row[i]
	}
	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		if err := fn(row); err != nil {
			return err
		}
	}
	return rows.Err()
}
