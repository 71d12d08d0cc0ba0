package cluster_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/internal/rowsize"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Status responds as release 0.4.0 does.
func (*fakeDatanode) Status(context.Context, *tsdbpb.StatusRequest) (*tsdbpb.StatusResponse, error) {
	return &tsdbpb.StatusResponse{}, nil
}

// The stored row is larger than a request may be, and must still be read.
func TestFrontendChecksRowSizeForOldLeader(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	definition := newTable(b, 1, 1)
	definition.Schema.Columns = append(definition.Schema.Columns, &metasrvpb.Column{Name: "w", Type: metasrvpb.DataType_DATA_TYPE_STRING, Nullable: true})
	if err := b.CreateTable(t.Context(), definition); err != nil {
		t.Fatal(err)
	}
	table, err := b.Table(t.Context(), definition.Name)
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Repeat("x", rowsize.Max+3<<20)
	node := b.nodes[0]
	node.set(func() {
		node.stored = &tsdbpb.RowBatch{RowCount: 1, Columns: []*tsdbpb.ColumnValues{
			{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_INT64, Int64S: []int64{1}},
			{Name: "v", Type: metasrvpb.DataType_DATA_TYPE_STRING, Strings: []string{text}},
			{Name: "w", Type: metasrvpb.DataType_DATA_TYPE_STRING, Strings: []string{""}},
		}}
	})
	in := cluster.Insert{
		Table: table, Rows: [][]any{{int64(1), nil, text[:1<<20]}, {int64(2), nil, "short"}}, Merge: true,
		Guard: &tsdbpb.WriteGuard{}, Conflicts: make([]bool, 2), Oversized: make([]bool, 2),
	}
	if err := b.Write(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	node.set(func() {
		if !slices.Equal(in.Oversized, []bool{true, false}) || node.rows != 1 {
			t.Errorf("oversized: %v; the datanode has got %d rows", in.Oversized, node.rows)
		}
	})
}
