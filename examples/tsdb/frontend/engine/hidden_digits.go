package engine

import (
	"fmt"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// storedTimes has the times in the keys that a statement has read from the table that it writes, by
// the key as SQL shows it. Line protocol stores more digits, without which REPLACE … SELECT would
// add a second row. An entry is nil if several rows show that key.
type storedTimes map[string][]column.Timestamp

// shownKey returns the key of a stored row of t as SQL shows it, and the positions of its times.
// There are none if t lacks a column of the key.
func (t *table) shownKey(stored []any) (key string, times []int) {
	for _, name := range t.t.Schema.GetPrimaryKey() {
		i := slices.IndexFunc(t.columns, func(c *metasrvpb.Column) bool { return c.GetName() == name })
		if i < 0 {
			return "", nil
		}
		v := stored[i]
		if _, ok := v.(column.Timestamp); ok {
			v, _ = column.Decode(t.schema[i].Type, v) // the scan reports an invalid time
			times = append(times, i)
		}
		key += fmt.Sprintf("%#v,", v)
	}
	return key, times
}

// noteTimes records a row that was read from t, if the current statement also writes t.
func (t *table) noteTimes(ctx *sql.Context, stored []any) {
	s, ok := ctx.Session.(*session)
	if !ok || s.inserter == nil || s.inserter.table.t.ID != t.t.ID {
		return
	}
	key, positions := t.shownKey(stored)
	if positions == nil {
		return
	}
	var times []column.Timestamp
	for _, i := range positions {
		times = append(times, stored[i].(column.Timestamp))
	}
	if earlier, ok := s.inserter.times[key]; ok && !slices.Equal(earlier, times) {
		times = nil
	}
	s.inserter.times[key] = times
}

// restoreTimes gives a new row the times of the row that it replaces.
func (in *inserter) restoreTimes(row []any) error {
	if len(in.times) == 0 {
		return nil
	}
	key, positions := in.table.shownKey(row)
	times, wasRead := in.times[key]
	if wasRead && times == nil {
		return sqlError(mysql.ERDupEntry, "23000", "the keys of several stored rows differ only in digits that SQL doesn't show: change them with line protocol")
	}
	for k, at := range times {
		row[positions[k]] = at
	}
	return nil
}
