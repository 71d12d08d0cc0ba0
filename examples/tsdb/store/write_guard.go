package store

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	"github.com/metasrv/metasrv/examples/tsdb/internal/rowsize"
	"github.com/metasrv/metasrv/router/partition"
)

// Refusal says why a write stores nothing. The zero value accepts the write.
type Refusal struct {
	// Conflicts has the rows that must not be stored, in ascending order. Oversized has those of
	// them that a merge would make too large to read.
	Conflicts, Oversized []uint32
	// MixesPolicies means that the table must first record the write's retention policy.
	MixesPolicies bool
}

// IsZero reports whether r accepts the write.
func (r Refusal) IsZero() bool { return len(r.Conflicts) == 0 && !r.MixesPolicies }

// checkWrite compares the rows of w with the stored rows of their keys. It only reads, so a refused
// write leaves nothing in the file or in the chunk cache.
func (t *table) checkWrite(ctx context.Context, tx *sql.Tx, w Write) (refusal Refusal, err error) {
	if !t.hasPrimaryKey() {
		return refusal, nil
	}
	mixes := collision.MixesPolicies(t.schema, w.Guard.GetRetentionPolicy())
	var rule collision.Rule
	if w.Guard != nil {
		rule = collision.NewRule(t.schema, w.Guard.GetFixedColumns()...)
		rule.KeepValues = rule.KeepValues || w.Guard.GetKeepValues() || mixes
	}
	suspects := rowsize.Suspects(t.schema, w.Rows)
	if rule.IsEmpty() && len(suspects) == 0 {
		return refusal, nil
	}
	isSuspect := func(row int) bool {
		_, found := slices.BinarySearch(suspects, row)
		return found
	}
	err = t.divide(w.Rows, func(p segmentRows) error {
		if rule.IsEmpty() {
			p.rows = slices.DeleteFunc(p.rows, func(row int) bool { return !isSuspect(row) })
		}
		return p.eachStored(ctx, tx, func(row int, stored []any) {
			forbidden, size := p.compare(row, stored, rule, w.Rows.GetMerge())
			oversized := !forbidden && size.Overflows() && isSuspect(row)
			if oversized {
				refusal.Oversized = append(refusal.Oversized, uint32(row))
			}
			if forbidden || oversized {
				refusal.Conflicts = append(refusal.Conflicts, uint32(row))
			}
		})
	})
	slices.Sort(refusal.Conflicts)
	slices.Sort(refusal.Oversized)
	refusal.MixesPolicies = mixes && len(refusal.Conflicts) == 0
	return refusal, err
}

// compare reports whether rule forbids writing a row of p over the stored values. If not, it also
// returns the size of their merge.
func (p segmentRows) compare(row int, stored []any, rule collision.Rule, merge bool) (forbidden bool, size rowsize.Merge) {
	t := p.table
	for i, c := range t.schema.GetColumns() {
		old := batch.ToTyped(c.GetType(), stored[i])
		next := partition.Null()
		if values := p.values[t.names[i]]; values != nil {
			next = batch.TypedValue(values, row)
		}
		// A batch may lack a key column that is newer.
		if rule.Forbids(i, old, next, merge) && !slices.Contains(t.schema.GetPrimaryKey(), c.GetName()) {
			return true, size
		}
		size.Add(old, next)
	}
	return false, size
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
