package store_test

import (
	"fmt"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// 1,000 small rows have about as many bytes as the three rows of the host "large".
func TestSampleIsWeightedByBytes(t *testing.T) {
	for name, primaryKey := range map[string][]string{"chunks": {"host", "t"}, "key without time": {"host", "n"}, "no key": nil} {
		t.Run(name, func(t *testing.T) {
			schema := &metasrvpb.TableSchema{PrimaryKey: primaryKey, TimeIndex: "t", Columns: []*metasrvpb.Column{
				column("host", typeString), column("t", typeTimestamp), column("n", typeInt), column("text", typeString),
			}}
			var rows [][]any
			for i := range int64(1000) {
				rows = append(rows, []any{fmt.Sprint("h", i%100), i, i, strings.Repeat("x", 200)})
			}
			for i := range int64(3) {
				rows = append(rows, []any{"large", i, i, strings.Repeat("x", 80_000)})
			}
			r := create(t, open(t, t.TempDir()), definition(schema))
			write(t, r, "all", rowsOf(t, schema, rows...))
			sample, err := r.SampleRows(t.Context(), []string{"host"}, 512)
			if err != nil || len(sample) < 256 || len(sample) > 512 {
				t.Fatalf("the sample has %d rows: %v", len(sample), err)
			}
			large := 0
			for _, key := range sample {
				if key[0].Text() == "large" {
					large++
				}
			}
			if percent := 100 * large / len(sample); percent < 40 || percent > 60 {
				t.Errorf("the large rows have %d %% of the sample", percent)
			}
		})
	}
}
