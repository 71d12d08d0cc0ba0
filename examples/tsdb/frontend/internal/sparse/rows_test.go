package sparse

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// schemaOf returns a schema with a column for each value. The first is the key.
func schemaOf(values []partition.Value) *metasrvpb.TableSchema {
	s := &metasrvpb.TableSchema{PrimaryKey: []string{"0"}}
	for i, v := range values {
		s.Columns = append(s.Columns, &metasrvpb.Column{Name: fmt.Sprint(i), Type: v.Type(), Nullable: i > 0})
	}
	return s
}

func TestBatchesHaveTheRowsThatWerePut(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	draw := func() []partition.Value {
		n := random.Uint64()
		return []partition.Value{
			partition.String(strings.Repeat("k", random.IntN(1000))), partition.Bool(n%2 == 0), partition.Int64(int64(n)), partition.Uint64(n),
			partition.Float64(random.NormFloat64()), partition.Timestamp(int64(n)), partition.Bytes(make([]byte, 1<<random.IntN(18)-1)),
		}
	}
	schema := schemaOf(draw())
	type table = map[partition.Value]map[string]partition.Value
	rows, want, got := New(schema), table{}, table{}
	for range 3000 {
		values, merge := draw(), random.IntN(4) > 0
		if want[values[0]] == nil || !merge {
			want[values[0]] = map[string]partition.Value{}
		}
		var row Row
		for i, v := range values {
			switch choice := random.IntN(4); {
			case i == 0 || choice < 2:
				row, want[values[0]][fmt.Sprint(i)] = append(row, Cell{i, v}), v
			case choice == 2:
				row = append(row, Cell{Column: i})
				delete(want[values[0]], fmt.Sprint(i))
			}
		}
		rows.Put(row, merge)
		rows.Compact(random.IntN(rows.Len()), nil)
	}
	for indexes, b := range rows.Batches(slices.Collect(rows.Indexes)) {
		if err := batch.Check(b, schema); err != nil {
			t.Fatal(err)
		}
		for i := range indexes {
			row := map[string]partition.Value{}
			for _, c := range b.GetColumns() {
				if !batch.IsNull(c, i) {
					row[c.GetName()] = batch.TypedValue(c, i)
				}
			}
			got[row["0"]] = row
		}
	}
	if rows.Len() != len(want) || !reflect.DeepEqual(got, want) {
		t.Errorf("%d rows in batches differ from the %d rows that were put", len(got), len(want))
	}
}

func liveHeap() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// TestCostFollowsValues puts rows with one of 900 fields. There are enough for hashes to collide.
func TestCostFollowsValues(t *testing.T) {
	const count, fields = 300_000, 900
	rows, before := New(schemaOf(slices.Repeat([]partition.Value{partition.Float64(0)}, 1+fields))), liveHeap()
	for i := range count {
		rows.Put(Row{{0, partition.Float64(float64(i))}, {1 + i%fields, partition.Float64(0.1)}}, true)
	}
	indexes := slices.Collect(rows.Indexes)
	if used, counted := liveHeap()-before, rows.MemoryBytes(); used > counted || counted > 64*count {
		t.Errorf("a row uses %d bytes, and counts %d", used/count, counted/count)
	}
	sent, bytes := 0, 0
	for _, b := range rows.Batches(indexes) {
		sent, bytes = sent+int(b.GetRowCount()), bytes+proto.Size(b)
	}
	if sent != count || bytes > 200*count {
		t.Errorf("%d rows are sent, with %d bytes each", sent, bytes/count)
	}
}
