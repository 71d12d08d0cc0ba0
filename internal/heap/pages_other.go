//go:build !linux || race

package heap

// pages does nothing on other systems. It also does nothing under the race detector, which needs
// memory for each allocated address, used or not.
type pages struct{}

func (*pages) extend(uint64)              {}
func (*pages) needsExtension(uint64) bool { return false }
