package machine

import "github.com/metasrv/metasrv/raftfsm/state"

// KeyOverheadBytes is the memory that a pair takes beyond its key and value: its share of a tree
// page, and the rounding of two allocations. The quota depends on it, so a change needs a new
// command version.
const KeyOverheadBytes = 96

// pairSize returns what a pair adds to the size of the state. System keys don't count, because they
// have their own limits, and cached results contain texts that differ between builds.
func pairSize(key string, value []byte) uint64 {
	if isSystemKey(key) {
		return 0
	}
	return uint64(len(key) + len(value) + KeyOverheadBytes)
}

// SizeOf returns the approximate memory of a state in bytes, which is the same on all members. For
// a transaction, it returns the size before the command. It takes constant time for the views and
// transactions of this package.
func SizeOf(v state.View) (size uint64) {
	switch v := v.(type) {
	case *View:
		return v.size
	case *tx:
		return v.sizeBefore
	}
	for key, value := range v.Ascend("", "") {
		size += pairSize(key, value)
	}
	return size
}
