package requests

import (
	"maps"
	"sync/atomic"

	"github.com/metasrv/metasrv"
)

// CopyLimitStore holds the limits for copying replicas.
type CopyLimitStore struct {
	limits atomic.Pointer[copyLimits] // nil before SetCopyRateLimits
	// CopiesPerNode is 0 until it is known.
	CopiesPerNode atomic.Uint32
}

// copyLimits is an immutable set of per-node bandwidth limits, with a default for unlisted nodes.
type copyLimits struct {
	byNode       map[metasrv.NodeID]uint64
	defaultLimit uint64
}

// SetCopyRateLimits implements heartbeat.Tracker.SetCopyRateLimits.
func (s *CopyLimitStore) SetCopyRateLimits(byNode map[metasrv.NodeID]uint64, others uint64) {
	if prev := s.limits.Load(); prev != nil && prev.defaultLimit == others && maps.Equal(prev.byNode, byNode) {
		return
	}
	s.limits.Store(&copyLimits{byNode: maps.Clone(byNode), defaultLimit: others})
}

// CopyLimit returns a node's limit in bytes per second, or 0 if it has none.
func (s *CopyLimitStore) CopyLimit(node metasrv.NodeID) uint64 {
	limits := s.limits.Load()
	if limits == nil {
		return 0
	}
	if limit, ok := limits.byNode[node]; ok {
		return limit
	}
	return limits.defaultLimit
}
