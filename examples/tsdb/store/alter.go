package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxSQLiteColumns is SQLite's limit for the columns of a table.
const maxSQLiteColumns = 2000

// SetTable durably gives the replica a newer name and schema of its table, and ignores an older
// one. It touches no rows, so its duration doesn't depend on the size of the replica.
func (r *Replica) SetTable(ctx context.Context, to *metasrvpb.Table) error {
	if err := r.writeLock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.writeLock.Release(1)
	return r.withFile(func(f *sqliteFile) error {
		old := r.table.Load()
		if to.GetSchema().GetVersion() <= old.schema.GetVersion() {
			return nil
		}
		d := old.storedDefinition()
		d.Table = to
		t, err := newTable(d, old.chunked)
		if err != nil {
			return err
		}
		tx, err := f.writer.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // does nothing after the commit
		if err := t.save(ctx, tx); err != nil {
			return fmt.Errorf("change the schema of region %s: %w", r.region, err)
		}
		if err := tx.Commit(); err != nil {
			return err
		}
		r.table.Store(t)
		return nil
	})
}

// save stores the definition of t in a file, and adds the SQLite tables and columns that it lacks.
func (t *table) save(ctx context.Context, tx *sql.Tx) error {
	for _, g := range t.segments() {
		if err := execAll(ctx, tx, t.createSQL(g)...); err != nil {
			return err
		}
		if t.schema.GetVersion() == 0 || t.chunked {
			continue
		}
		for _, name := range []string{g.data, g.undo} {
			if err := t.addMissingColumns(ctx, tx, name); err != nil {
				return err
			}
		}
	}
	if err := t.ensureTriggers(ctx, tx); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "INSERT OR REPLACE INTO meta VALUES ('format', ?)", t.format()); err != nil {
		return err
	}
	return writeIdentity(ctx, tx, t.storedDefinition())
}

// addMissingColumns adds the columns of t that an SQLite table lacks. Dropped columns stay until
// their places are needed, because removing one rewrites all rows.
func (t *table) addMissingColumns(ctx context.Context, tx *sql.Tx, table string) error {
	var names string
	if err := tx.QueryRowContext(ctx, "SELECT group_concat(name) FROM pragma_table_info(?)", table).Scan(&names); err != nil {
		return err
	}
	stored := strings.Split(names, ",")
	var missing []string
	for i, name := range t.names {
		switch {
		case slices.Contains(stored, name):
		case slices.Contains(t.addedKey, i):
			missing = append(missing, name+" TEXT DEFAULT ''")
		default:
			missing = append(missing, name+" "+sqlTypes[t.schema.GetColumns()[i].GetType()])
		}
	}
	excess := len(stored) + len(missing) - maxSQLiteColumns
	for _, name := range stored {
		if excess > 0 && strings.HasPrefix(name, addedColumnPrefix) && !slices.Contains(t.names, name) {
			if err := execAll(ctx, tx, "ALTER TABLE "+table+" DROP COLUMN "+name); err != nil {
				return err
			}
			excess--
		}
	}
	if excess > 0 {
		return fmt.Errorf("the file has no room for %d of the columns: drop as many", excess)
	}
	return appendColumns(ctx, tx, table, missing)
}

// appendColumns edits the stored CREATE TABLE statement, which SQLite allows for changes that leave
// the rows valid. ADD COLUMN would do the same, and then check every row of a STRICT table.
func appendColumns(ctx context.Context, tx *sql.Tx, table string, definitions []string) error {
	if len(definitions) == 0 {
		return nil
	}
	var create string
	var version int64
	err := tx.QueryRowContext(ctx, "SELECT sql, schema_version FROM sqlite_schema, pragma_schema_version WHERE name = ?", table).Scan(&create, &version)
	if err != nil {
		return err
	}
	end := strings.Index(create, ", PRIMARY KEY (")
	if end < 0 {
		end = strings.LastIndex(create, ")")
	}
	if err := execAll(ctx, tx, "PRAGMA writable_schema = ON"); err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, "UPDATE sqlite_schema SET sql = ? WHERE name = ?", create[:end]+", "+commaList(definitions)+create[end:], table)
	// The SELECT parses the new statement, so that an invalid one is never committed.
	return errors.Join(err, execAll(ctx, tx,
		fmt.Sprint("PRAGMA schema_version = ", version+1), "PRAGMA writable_schema = RESET", "SELECT 1 FROM "+table+" LIMIT 0"))
}

func execAll(ctx context.Context, tx *sql.Tx, statements ...string) error {
	for _, statement := range statements {
		if _, err := tx.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}
