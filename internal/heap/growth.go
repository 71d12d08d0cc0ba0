package heap

import "runtime/debug"

// GOGC tuning. With Go's default of 100, a small heap is collected several times a second under
// load, which costs 10% of the CPU. So a small heap may grow to collectAt bytes, but by at most
// maxGrowth percent.
//
// A large heap uses minGrowth, which is below the default. Otherwise the garbage from a write burst
// could grow as large as the state itself.
const (
	collectAt = 320 << 20
	minGrowth = 75
	maxGrowth = 400
	// growthStep is the hysteresis for GOGC: smaller changes are not applied.
	growthStep = 10
)

// growthOf returns the GOGC value for the given live heap size in bytes.
func growthOf(live uint64) int {
	if live == 0 || live >= collectAt {
		return minGrowth
	}
	return int(min(max((collectAt-live)*100/live, minGrowth), maxGrowth))
}

// setGCPercent adjusts GOGC to the given live heap size in bytes.
func (h *Heap) setGCPercent(live uint64) {
	if next := growthOf(live); next < h.growth-growthStep || next > h.growth+growthStep {
		h.growth = next
		debug.SetGCPercent(next)
	}
}
