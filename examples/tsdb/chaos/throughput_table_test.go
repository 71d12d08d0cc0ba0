package main

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// TestLoadTable checks the printed rows.
func TestLoadTable(t *testing.T) {
	took := func(calls int, itemsPerCall time.Duration) (h loadgen.Histogram) {
		for range calls {
			h.Add(itemsPerCall)
		}
		return h
	}
	writeOne := loadResult{latency: took(359, 40*time.Millisecond)}
	many := loadResult{latency: took(690, 1320*time.Millisecond), refused: 12_345, failed: 2}
	for got, want := range map[string]string{
		formatWriteResult(1, writeOne, 0): "| 1 writer | 23,900 rows/s, write p50 40 ms, p99 40 ms | |\n",
		formatWriteResult(640, many, 50_000): "| 640 writers | 46,000 rows/s, 92 % of the best, write p50 1.3 s, p99 1.3 s; " +
			"12,345 writes got a 503 and came back later; 2 writes failed | |\n",
		formatWriteResult(8, loadResult{}, 0): "| 8 writers | 0 rows/s, write p50 0 ms, p99 0 ms | |\n",
		formatQueryResults([]int{1, 8, 64}, []loadResult{writeOne, writeOne, {latency: took(15_000, 90*time.Millisecond)}}): "| 1, 8 and 64 readers of an average over 60 rows | " +
			"24, 24 and 1,000 queries/s; p50 40, 40 and 90 ms | |\n",
	} {
		if got != want {
			t.Errorf("got  %swant %s", got, want)
		}
	}
}
