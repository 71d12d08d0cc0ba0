package rowsize

import (
	"slices"
	"strings"
	"testing"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func TestMergeOverflows(t *testing.T) {
	text := strings.Repeat("x", Max)
	sized := func(bytes int) partition.Value { return partition.String(text[:bytes]) }
	for name, c := range map[string]struct {
		stored, next partition.Value
		want         bool
	}{
		"reaches the limit":       {partition.Null(), sized(10), false},
		"exceeds the limit":       {partition.Null(), sized(11), true},
		"replaces a value":        {sized(10), sized(10), false},
		"shrinks a too large row": {sized(30), sized(20), false},
	} {
		var m Merge
		m.Add(sized(Max-10), partition.Null())
		m.Add(c.stored, c.next)
		if got := m.Overflows(); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// A table gets 1,000 columns one by one, and each gets the longest value that is not checked.
func TestUncheckedValuesFitIntoAResponse(t *testing.T) {
	s := &metasrvpb.TableSchema{PrimaryKey: []string{"ts"}}
	text := strings.Repeat("x", uncheckedBytes+1)
	total := 0
	for columns := 1; columns <= 1000; columns++ {
		s.Columns = append(s.Columns, &metasrvpb.Column{Type: metasrvpb.DataType_DATA_TYPE_STRING})
		bytes := uncheckedBytes / columns
		values := &tsdbpb.ColumnValues{Type: metasrvpb.DataType_DATA_TYPE_STRING, Strings: []string{text[:bytes], text[:bytes+1]}}
		if got := Suspects(s, &tsdbpb.RowBatch{RowCount: 2, Merge: true, Columns: []*tsdbpb.ColumnValues{values}}); !slices.Equal(got, []int{1}) {
			t.Fatalf("%d columns: the suspects are %v", columns, got)
		}
		total += bytes
	}
	if total >= 1<<20 {
		t.Errorf("the values have %d bytes", total)
	}
}
