package failover

// Sum is the former name of LeaderlessRegions.
//
// Deprecated: Use LeaderlessRegions.
func (l Status) Sum() int { return l.LeaderlessRegions() }
