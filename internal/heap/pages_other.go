//go:build !linux || race

package heap

// pages is a no-op outside Linux. It is also a no-op under the race detector, which needs shadow
// memory even for untouched allocations.
type pages struct{}

func (*pages) extend(uint64)              {}
func (*pages) needsExtension(uint64) bool { return false }
