package client

import "time"

// NewRegionKeeperWithClock returns a RegionKeeper with another lease clock, for simulated time. now
// returns the time since an arbitrary start, and never goes back.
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
