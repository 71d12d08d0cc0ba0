package store

import (
	"context"
	"fmt"
	"slices"

	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// uniformSQL is a random number above 0, and at most 1.
const uniformSQL = "(((random() & 0xFFFFFFFFFFFF) + 1.0) / 0x1000000000000)"

// sampledRow is a row whose priority is its size divided by a random number.
type sampledRow struct {
	key             []partition.Value
	bytes, priority int64
}

// SampleRows returns the given columns of up to limit rows, drawn in proportion to their sizes. It
// scans the replica, which doesn't count as load.
//
// It uses priority sampling (Duffield, Lund and Thorup, 2007), which SQLite can do in a sort. Each
// chosen row stands for at least as many bytes as the highest priority among the other rows.
func (r *Replica) SampleRows(ctx context.Context, names []string, limit int) ([][]partition.Value, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.lifetimeContext(), cancel)()
	var rows []sampledRow
	err := r.withFile(func(f *sqliteFile) (err error) {
		rows, err = r.table.Load().rowsByPriority(ctx, f, names, limit+1)
		return err
	})
	var threshold int64
	if len(rows) > limit {
		threshold = rows[limit].priority
		rows = rows[:limit]
	}
	// The sample is most exact for rows in key order.
	slices.SortFunc(rows, func(a, b sampledRow) int { return slices.CompareFunc(a.key, b.key, compareSampled) })
	sample := kit.RowSample{Limit: limit}
	for _, row := range rows {
		sample.Add(int(max(row.bytes, threshold)), func() []partition.Value { return row.key })
	}
	return sample.Keys(), err
}

func compareSampled(a, b partition.Value) int {
	order, _ := partition.Compare(a, b) // both are from one column
	return order
}

// rowsByPriority returns the limit rows with the highest priorities, the highest first.
func (t *table) rowsByPriority(ctx context.Context, f *sqliteFile, names []string, limit int) (rows []sampledRow, err error) {
	s, err := t.newSelection(&tsdbpb.QueryRequest{Columns: names})
	if err != nil {
		return nil, err
	}
	size, err := t.rowSizeSQL()
	if err != nil {
		return nil, err
	}
	n := len(s.selected)
	s.selected = append(s.selected, size, fmt.Sprintf("CAST(%s / %s AS INTEGER)", size, uniformSQL))
	statement := s.scanSQL()
	// SQLite keeps only the best limit rows while it sorts.
	statement.text += fmt.Sprintf(" ORDER BY %d DESC LIMIT %d", n+2, limit)
	err = forEachRawRow(ctx, f.reader, statement, func(stored []any) error {
		values, err := s.decode(stored[:n])
		if err != nil {
			return err
		}
		var row sampledRow
		row.bytes, _ = stored[n].(int64)
		row.priority, _ = stored[n+1].(int64)
		for i, c := range s.columns {
			row.key = append(row.key, batch.ToTyped(c.GetType(), values[i]))
		}
		rows = append(rows, row)
		return nil
	})
	return rows, err
}

// rowSizeSQL returns an expression that estimates the bytes of a row. Each SQLite column counts
// 8 bytes, plus its length if that can vary.
func (t *table) rowSizeSQL() (string, error) {
	all, err := t.projectAll()
	if err != nil {
		return "", err
	}
	varying := []metasrvpb.DataType{metasrvpb.DataType_DATA_TYPE_STRING, metasrvpb.DataType_DATA_TYPE_BYTES}
	terms := []string{fmt.Sprint(8 * len(all.selected))}
	for i, column := range all.selected {
		if i >= len(all.plain) || slices.Contains(varying, all.columns[all.plain[i]].GetType()) {
			terms = append(terms, "ifnull(octet_length("+column+"), 0)")
		}
	}
	return sumSQL(terms), nil
}

// sumSQL adds terms in a balanced tree, because SQLite limits the depth of an expression.
func sumSQL(terms []string) string {
	if len(terms) == 1 {
		return terms[0]
	}
	return "(" + sumSQL(terms[:len(terms)/2]) + " + " + sumSQL(terms[len(terms)/2:]) + ")"
}
