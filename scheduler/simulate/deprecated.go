package simulate

import "github.com/metasrv/metasrv/scheduler/balance"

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

// Count is the former name of BalanceByCount.
//
// Deprecated: Use BalanceByCount.
func Count(at int64, c *balance.Cluster) []balance.Decision { return BalanceByCount(at, c) }
