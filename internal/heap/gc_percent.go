package heap

import "runtime/debug"

// GOGC tuning. With Go's default of 100, a small heap is collected several times a second under
// load, which costs 10% of the CPU. So GOGC is raised, up to maxGCPercent, to let a small heap
// reach targetHeapBytes between collections.
//
// A large heap uses minGCPercent, which is below the default. Otherwise the garbage from a write
// burst could grow as large as the state itself.
const (
	targetHeapBytes = 320 << 20
	minGCPercent    = 75
	maxGCPercent    = 400
	// minGCPercentChange is the hysteresis for GOGC: smaller changes are not applied.
	minGCPercentChange = 10
)

// gcPercentFor returns the GOGC value for the given live heap size in bytes.
func gcPercentFor(live uint64) int {
	if live == 0 || live >= targetHeapBytes {
		return minGCPercent
	}
	return int(min(max((targetHeapBytes-live)*100/live, minGCPercent), maxGCPercent))
}

// setGCPercent adjusts GOGC to the given live heap size in bytes.
func (h *Tuner) setGCPercent(live uint64) {
	if next := gcPercentFor(live); next < h.gcPercent-minGCPercentChange || next > h.gcPercent+minGCPercentChange {
		h.gcPercent = next
		debug.SetGCPercent(next)
	}
}
