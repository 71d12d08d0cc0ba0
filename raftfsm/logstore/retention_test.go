package logstore

import "testing"

// The number of entries limits small entries, and their size limits large ones.
func TestLogIsKeptByBytesToo(t *testing.T) {
	r := Retention{Trailing: 100_000, Threshold: 50_000, Bytes: 1 << 30}
	for _, tt := range []struct{ entryBytes, trailing, threshold uint64 }{
		{0, 100_000, 50_000},
		{300, 100_000, 50_000},
		{64 << 10, 16384, 8192},
		{1 << 20, 1024, 512},
		{32 << 20, minTrailingEntries, minTrailingEntries / 2},
	} {
		if trailing, threshold := r.ForSize(tt.entryBytes); trailing != tt.trailing || threshold != tt.threshold {
			t.Errorf("of entries of %d bytes %d and %d are kept, want %d and %d", tt.entryBytes, trailing, threshold, tt.trailing, tt.threshold)
		}
	}
}
