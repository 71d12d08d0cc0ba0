package simulate

// Figures describes how evenly the nodes were used.
//
// Deprecated: Use Stats.
type Figures = Stats

// RegionPast is the load history of a region.
//
// Deprecated: Use RegionHistory.
type RegionPast = RegionHistory

// ErrNoPast means that no load is known.
//
// Deprecated: Use ErrNoHistory.
var ErrNoPast = ErrNoHistory
