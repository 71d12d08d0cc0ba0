package datanode

import (
	"slices"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// A sample has the rows of its own region and time, in order, and weights requests by their rows.
func TestSampleOfRequests(t *testing.T) {
	simulate(t, func(w *world) {
		key := func(n int64) KeyFunc {
			return func(int, string) (partition.Value, bool) { return partition.Int64(n), true }
		}
		w.m.RecordKeys(testRegion, 1000, key(9))
		time.AfterFunc(time.Millisecond, func() {
			w.m.RecordKeys(testRegion, 300, key(1))
			w.m.RecordKeys(testRegion+1, 1000, key(9))
			for range 100 {
				w.m.RecordKeys(testRegion, 1, key(2))
			}
		})
		request := &metasrvpb.SampleKeys{RegionId: uint64(testRegion), Columns: []string{"k"}, DurationMs: 10, Limit: 4000}
		sample, err := w.m.SampleKeys(w.t.Context(), request)
		var keys []int64
		for _, k := range sample.GetRequested() {
			keys = append(keys, k.Values[0].GetInt64Value())
		}
		// The bounds are 11 standard deviations from 3,000.
		if ones := slices.Index(keys, 2); err != nil || sample.Requests != 101 || !slices.IsSorted(keys) || slices.Contains(keys, 9) || ones < 2700 || ones > 3300 {
			t.Errorf("%d requests gave %d keys, %d of them from the first: %v", sample.GetRequests(), len(keys), ones, err)
		}
		request.DurationMs = 0
		if _, err := w.m.SampleKeys(w.t.Context(), request); err == nil {
			t.Error("a store that is no RowSampler has sampled its rows")
		}
	})
}
