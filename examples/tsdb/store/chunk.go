package store

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// In a chunked file, a row has its time and these columns. A chunk is the part of a series between
// two times, and has the rest of the key. DESIGN.md has the reasons.
const (
	chunkColumn = "chunk"
	// stringsColumn has the packed strings, or NULL if they equal the chunk's shared_strings.
	stringsColumn = "strings"
	// fieldsColumn has the other packed values.
	fieldsColumn = "fields"
)

// mergeChunkedRows is the clause with which an insert keeps the stored values that it lacks.
const mergeChunkedRows = ` ON CONFLICT DO UPDATE SET fields = merge_packed(fields, excluded.fields), strings = (
	SELECT nullif(merge_packed(coalesce(data.strings, shared_strings), coalesce(excluded.strings, shared_strings)), shared_strings)
	FROM chunks WHERE id = data.chunk)`

// maxSeriesColumns limits the key for chunks and seeks. SQLite plans their statements in quadratic
// time, and refuses 1,000 conditions.
const maxSeriesColumns = 256

// canBeChunked reports whether a new file for the schema s is chunked. Columns get their ids with
// the first version of a schema.
func canBeChunked(s *metasrvpb.TableSchema) bool {
	if s.GetVersion() == 0 || len(s.GetPrimaryKey()) > maxSeriesColumns || !slices.Contains(s.GetPrimaryKey(), s.GetTimeIndex()) {
		return false
	}
	return !slices.ContainsFunc(s.GetColumns(), func(c *metasrvpb.Column) bool {
		return c.GetId() == 0 || c.GetName() == s.GetTimeIndex() && c.GetType() != metasrvpb.DataType_DATA_TYPE_TIMESTAMP
	})
}

// chunkKey returns the columns of the table "chunks" that identify a series.
func (t *table) chunkKey() []string {
	return append(slices.DeleteFunc(t.baseKey(), func(name string) bool { return name == t.timeColumn() }), addedKeyColumn)
}

// createChunksSQL returns the statements that create the tables of a chunked file.
func (t *table) createChunksSQL() []string {
	row := "chunk INTEGER NOT NULL, " + t.timeColumn() + " INTEGER NOT NULL, strings BLOB, fields BLOB NOT NULL"
	key := commaList(t.key(baseSegment))
	return []string{
		fmt.Sprintf(createClusteredSQL, "data", row, key),
		fmt.Sprintf(createClusteredSQL, "undo", "seq INTEGER NOT NULL, "+row, "seq, "+key),
		"CREATE INDEX IF NOT EXISTS data_time ON data (" + t.timeColumn() + ")",
		"CREATE TABLE IF NOT EXISTS chunks (id INTEGER PRIMARY KEY, " + joinColumns(t.chunkKey(), "%[1]s ANY NOT NULL", ", ") +
			", min_time INTEGER NOT NULL, max_time INTEGER NOT NULL, shared_strings BLOB NOT NULL) STRICT",
		"CREATE UNIQUE INDEX IF NOT EXISTS chunks_key ON chunks (" + commaList(t.chunkKey()) + ", max_time, min_time)",
		"CREATE TABLE IF NOT EXISTS emptied_chunks (id INTEGER PRIMARY KEY)",
		`CREATE TRIGGER IF NOT EXISTS data_emptied AFTER DELETE ON data WHEN NOT EXISTS (SELECT 1 FROM data WHERE chunk = old.chunk)
			BEGIN INSERT OR IGNORE INTO emptied_chunks VALUES (old.chunk); END`,
	}
}

// packedIn returns the SQLite column into which column i is packed, or "" if it has its own.
func (t *table) packedIn(i int) string {
	switch c := t.schema.GetColumns()[i]; {
	case !t.chunked || slices.Contains(t.base.GetPrimaryKey(), c.GetName()):
		return ""
	case slices.Contains(t.addedKey, i):
		return addedKeyColumn
	case c.GetType() == metasrvpb.DataType_DATA_TYPE_STRING:
		return stringsColumn
	}
	return fieldsColumn
}

// blobSQL returns the expression that reads a result of packedIn.
func blobSQL(name string) string {
	if name == stringsColumn {
		return "coalesce(strings, shared_strings)"
	}
	return name
}

func (t *table) columnID(i int) uint64 { return t.schema.GetColumns()[i].GetId() }

// valueSQL returns the expression for the value of column i.
func (t *table) valueSQL(i int) string {
	blob := t.packedIn(i)
	if blob == "" {
		return t.names[i]
	}
	value := fmt.Sprintf("unpack(%s, %d, '%s')", blobSQL(blob), t.columnID(i), sqlTypes[t.schema.GetColumns()[i].GetType()])
	if blob == addedKeyColumn {
		return "coalesce(" + value + ", '')"
	}
	return value
}

// unusedChunksSQL selects the emptied chunks that neither a rollback nor a split needs.
const unusedChunksSQL = `SELECT id FROM emptied_chunks WHERE id NOT IN (SELECT chunk FROM undo)
	AND NOT EXISTS (SELECT 1 FROM meta WHERE key = '` + captureKey + `')`

// deleteEmptyChunks deletes a limited number of the chunks that have lost all their rows.
func (r *Replica) deleteEmptyChunks(ctx context.Context, tx *sql.Tx) error {
	t := r.table.Load()
	if !t.chunked {
		return nil
	}
	unused := fmt.Sprintf("id IN (%s ORDER BY id LIMIT %d)", unusedChunksSQL, r.stepBytes()/(2*pageBytes))
	statement := "DELETE FROM chunks WHERE " + unused + " AND NOT EXISTS (SELECT 1 FROM data WHERE chunk = id) RETURNING " + commaList(t.chunkKey())
	err := forEachRow(ctx, tx, statement, nil, func(series []any) error {
		r.store.chunks.remove(r.cacheKey(series))
		return nil
	})
	if err != nil {
		return err
	}
	return execAll(ctx, tx, "DELETE FROM emptied_chunks WHERE "+unused)
}

// freeEmptyChunks deletes all unused chunks.
func (r *Replica) freeEmptyChunks(ctx context.Context) (err error) {
	for more := r.table.Load().chunked; more && err == nil; {
		err = r.withFile(func(f *sqliteFile) error {
			return f.reader.QueryRowContext(ctx, "SELECT EXISTS ("+unusedChunksSQL+")").Scan(&more)
		})
		if more && err == nil {
			err = r.updateInLittleSpace(ctx, func(tx *sql.Tx, _ *State) error { return r.deleteEmptyChunks(ctx, tx) })
		}
	}
	return err
}
