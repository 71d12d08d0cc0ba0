package cluster_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/internal/rowsize"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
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

// oneRow is a stored row of newTable.
var oneRow = &tsdbpb.RowBatch{RowCount: 1, Columns: []*tsdbpb.ColumnValues{
	{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_INT64, Int64S: []int64{0}},
	{Name: "v", Type: metasrvpb.DataType_DATA_TYPE_STRING, Strings: []string{"stored"}},
}}

func TestRowsOfAnOldLeaderAreReadConcurrently(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	in := cluster.Insert{Table: create(t, b, 1, 1), Rows: rows(4), Merge: true}
	for _, row := range in.Rows {
		row[1] = strings.Repeat("x", 129<<10)
	}
	node := b.nodes[0]
	frozen, thaw := context.WithCancel(t.Context())
	defer thaw()
	gate := make(chan struct{})
	context.AfterFunc(frozen, func() { close(gate) })
	node.set(func() {
		node.stored = oneRow
		node.frozen = gate
	})
	written := make(chan error, 1)
	go func() { written <- b.Write(t.Context(), in) }()
	testwait.Poller{Timeout: shortTimeout, Interval: time.Millisecond}.Until(t, "all reads have begun", func() (all bool) {
		node.set(func() { all = node.waiting == len(in.Rows) })
		return all
	})
	thaw()
	if err := <-written; err != nil {
		t.Error(err)
	}
}

func TestRefusedPolicyLeavesNoMarkWithOldLeader(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	definition := newTable(b, 1, 1)
	definition.Schema.Options = map[string]string{"retention_policy": "autogen"}
	if err := b.CreateTable(t.Context(), definition); err != nil {
		t.Fatal(err)
	}
	table, err := b.Table(t.Context(), definition.Name)
	if err != nil {
		t.Fatal(err)
	}
	b.nodes[0].set(func() { b.nodes[0].stored = oneRow })
	in := cluster.Insert{Table: table, Rows: rows(1), Guard: &tsdbpb.WriteGuard{RetentionPolicy: "typo"}, Conflicts: make([]bool, 1)}
	if err := b.Write(t.Context(), in); err != nil || !in.Conflicts[0] {
		t.Errorf("conflicts %v, error %v", in.Conflicts, err)
	}
	if table, err = b.Table(t.Context(), table.Name); err != nil || len(table.Schema.GetOptions()) != 1 {
		t.Errorf("%v, %v", table, err)
	}
}
