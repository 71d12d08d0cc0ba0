package datanode

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	"github.com/metasrv/metasrv/router/partition"
)

// The first rows have about the same share of the sample as of the bytes.
func TestRowSampleFollowsTheBytes(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.IntRange(1, 1<<30), 1, 2000).Draw(t, "sizes")
		first := rapid.IntRange(0, len(sizes)).Draw(t, "first")
		sample := RowSample{Limit: rapid.IntRange(1, 512).Draw(t, "limit")}
		var bytes, firstBytes, firstKeys float64
		for i, size := range sizes {
			sample.Add(size, func() []partition.Value { return []partition.Value{partition.Int64(int64(i))} })
			bytes += float64(size)
			if i < first {
				firstBytes = bytes
			}
		}
		keys := sample.Keys()
		if len(keys) == 0 || len(keys) > sample.Limit {
			t.Fatalf("the sample has %d keys", len(keys))
		}
		for _, key := range keys {
			if key[0].Int64() < int64(first) {
				firstKeys++
			}
		}
		if off := firstKeys/float64(len(keys)) - firstBytes/bytes; max(off, -off) > 2/float64(sample.Limit) {
			t.Errorf("the share is off by %f", off)
		}
	})
}
