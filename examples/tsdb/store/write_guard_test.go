package store_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// In both layouts, a guard refuses the rows that a map refuses. It sees the earlier writes of its
// group, and doesn't affect the later ones or a retry.
func TestGuardRefusesOnlyConflicts(t *testing.T) {
	t.Parallel()
	base := &metasrvpb.TableSchema{
		Columns:    []*metasrvpb.Column{column("host", typeString), column("t", typeTimestamp), column("core", typeString)},
		PrimaryKey: []string{"host", "t"}, TimeIndex: "t",
	}
	schema := firstVersion(base)
	schema.Version, schema.LastColumnId, schema.PrimaryKey = 2, 4, append(schema.PrimaryKey, "tag")
	schema.Columns = append(schema.Columns, &metasrvpb.Column{Id: 4, Name: "tag", Type: typeString})
	for _, first := range []*metasrvpb.TableSchema{base, firstVersion(base)} {
		r, random := create(t, open(t, t.TempDir()), definition(first)), rand.New(rand.NewPCG(seed.Base(t), 0))
		if err := r.SetTable(t.Context(), &metasrvpb.Table{Schema: schema}); err != nil {
			t.Fatal(err)
		}
		writes, want, cores := make([]store.Write, 300), make([][]uint32, 300), map[[2]any]any{}
		for n := range writes {
			guard := []*tsdbpb.WriteGuard{{FixedColumns: []string{"core"}}, {KeepValues: true}, nil}[n%3]
			var rows [][]any
			for i, tag := range []string{"x", ""} {
				at, core := int64(n/2-random.IntN(30)), []any{nil, "0", "1"}[random.IntN(3)]
				if old, found := cores[[2]any{at, tag}]; guard != nil && found && old != core && (old != nil || !guard.KeepValues) {
					want[n] = append(want[n], uint32(i))
				}
				rows = append(rows, []any{"a", at, core, tag})
			}
			for _, row := range rows {
				if want[n] == nil {
					cores[[2]any{row[1], row[3]}] = row[2]
				}
			}
			writes[n] = store.Write{ID: fmt.Append(nil, n), Rows: rowsOf(t, schema, rows...), Guard: guard}
			if err := r.BindColumns(nil, writes[n].Rows); err != nil {
				t.Fatal(err)
			}
		}
		for n, w := range slices.Clone(writes) {
			if want[n] == nil {
				writes, want = append(writes, w), append(want, nil)
			}
		}
		out, err := r.Append(t.Context(), r.State().LeaderEpoch, writes, false, 0)
		if err != nil {
			t.Fatal(err)
		}
		stored := map[[2]any]any{}
		for _, row := range query(t, r, &tsdbpb.QueryRequest{Columns: names(schema)}) {
			stored[[2]any{row[1], row[3]}] = row[2]
		}
		if diff := gocmp.Diff(want, out.Conflicts) + gocmp.Diff(cores, stored); diff != "" {
			t.Errorf("chunked %t: %s", r.IsChunked(), diff)
		}
	}
}
