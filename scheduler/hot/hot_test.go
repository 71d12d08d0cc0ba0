package hot

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	"github.com/metasrv/metasrv/scheduler/load"
)

func TestTopEntriesAgreeWithAFullSort(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		s := Source{Value: func(l load.Load) float32 { return l.Read }}
		top := topEntries{source: s, limit: rapid.IntRange(1, 4).Draw(t, "limit")}
		var all []Entry
		for i, reads := range rapid.SliceOf(rapid.IntRange(0, 9)).Draw(t, "reads") {
			all = append(all, Entry{Table: metasrv.TableID(1000 - i), Read: float32(reads), Write: 1})
			top.add(all[i])
		}
		all = s.sorted(all)
		if got, want := top.result(), all[:min(len(all), top.limit)]; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
