package heap

import "runtime/debug"

// By default, Go collects garbage when the heap has doubled. With a small state, that happens
// several times a second under load, and takes a tenth of the CPU time. So a small heap is
// collected when it reaches collectAt bytes or has grown by maxGrowth percent, whichever comes
// first.
//
// A large heap may grow by minGrowth percent. That is less than Go's 100. Otherwise the garbage
// after a burst of writes would be as large as the state.
const (
	collectAt = 320 << 20
	minGrowth = 75
	maxGrowth = 400
	// growthStep is the smallest change of the growth that is applied, in percent.
	growthStep = 10
)

// growthOf returns by how many percent a heap with this number of live bytes may grow.
func growthOf(live uint64) int {
	if live == 0 || live >= collectAt {
		return minGrowth
	}
	return int(min(max((collectAt-live)*100/live, minGrowth), maxGrowth))
}

// setGCPercent sets how far a heap with this number of live bytes may grow before garbage is
// collected.
func (h *Heap) setGCPercent(live uint64) {
	if next := growthOf(live); next < h.growth-growthStep || next > h.growth+growthStep {
		h.growth = next
		debug.SetGCPercent(next)
	}
}
