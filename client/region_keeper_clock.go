package client

import "time"

// NewRegionKeeperWithClock returns a RegionKeeper that uses now as its lease clock, for simulated
// time. now must be monotonic, and may have any origin.
func NewRegionKeeperWithClock(now func() time.Duration) *RegionKeeper {
	k := NewRegionKeeper()
	k.now = now
	return k
}

// NewGroupKeeperWithClock is like NewRegionKeeperWithClock, for a GroupKeeper.
func NewGroupKeeperWithClock(now func() time.Duration) *GroupKeeper {
	k := NewGroupKeeper()
	k.now = now
	return k
}
