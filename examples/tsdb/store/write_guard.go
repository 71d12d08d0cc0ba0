package store

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	"github.com/metasrv/metasrv/router/partition"
)

// findConflicts returns the rows of w that its guard refuses, in ascending order. It only reads, so
// a refused write leaves nothing in the file or in the chunk cache.
func (t *table) findConflicts(ctx context.Context, tx *sql.Tx, w Write) (conflicts []uint32, err error) {
	if w.Guard == nil || !t.hasPrimaryKey() {
		return nil, nil
	}
	rule := collision.NewRule(t.schema, w.Guard.GetFixedColumns()...)
	if rule.KeepValues = rule.KeepValues || w.Guard.GetKeepValues(); rule.IsEmpty() {
		return nil, nil
	}
	err = t.divide(w.Rows, func(p segmentRows) error {
		return p.eachStored(ctx, tx, func(row int, stored []any) {
			for i, c := range t.schema.GetColumns() {
				next := partition.Null()
				if values := p.values[t.names[i]]; values != nil {
					next = batch.TypedValue(values, row)
				}
				// A batch may lack a key column that is newer.
				if rule.Forbids(i, batch.ToTyped(c.GetType(), stored[i]), next, w.Rows.GetMerge()) && !slices.Contains(t.schema.GetPrimaryKey(), c.GetName()) {
					conflicts = append(conflicts, uint32(row))
					return
				}
			}
		})
	})
	slices.Sort(conflicts)
	return conflicts, err
}

// eachStored calls fn with each row of p whose key is stored, and with the stored values.
func (p segmentRows) eachStored(ctx context.Context, tx *sql.Tx, fn func(row int, stored []any)) error {
	all, err := p.table.projectAll()
	if err != nil {
		return err
	}
	key, join := p.lookupSQL()
	for rows := range slices.Chunk(p.rows, max(1, valuesPerInsert/len(key))) {
		var tuples []string
		for _, row := range rows {
			tuples = append(tuples, fmt.Sprintf("(%d%s)", row, strings.Repeat(", coalesce(?, '')", len(key))))
		}
		statement := fmt.Sprintf("WITH v (number, %s) AS (VALUES %s) SELECT number, %s FROM v CROSS JOIN %s",
			joinColumns(key, "new_%[1]s", ", "), commaList(tuples), commaList(all.selected), join)
		err := forEachRow(ctx, tx, statement, p.args(key, rows), func(values []any) error {
			stored, err := all.decode(values[1:])
			if err == nil {
				fn(int(values[0].(int64)), stored)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// lookupSQL returns the SQLite columns of the primary key, and the join that finds a stored row by
// them. In the join, the wanted values have the prefix "new_".
func (p segmentRows) lookupSQL() (key []string, join string) {
	t := p.table
	equal := func(key []string) string {
		return "(" + commaList(key) + ") = (" + joinColumns(key, "new_%[1]s", ", ") + ")"
	}
	if !t.chunked {
		return t.key(p.segment), p.data + " ON " + equal(t.key(p.segment))
	}
	return append(t.chunkKey(), t.timeColumn()), fmt.Sprintf(`chunks ON id = (SELECT id FROM chunks WHERE %s AND max_time >= new_%s ORDER BY max_time LIMIT 1)
		CROSS JOIN data ON chunk = id AND %[2]s = new_%[2]s`, equal(t.chunkKey()), t.timeColumn())
}
