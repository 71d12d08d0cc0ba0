//go:build !linux || race

package heap

// hugePageRanges is a no-op outside Linux. It is also a no-op under the race detector, which needs
// shadow memory even for untouched allocations.
type hugePageRanges struct{}

func (*hugePageRanges) extend(uint64)              {}
func (*hugePageRanges) needsExtension(uint64) bool { return false }
