package heartbeat

import (
	"maps"
	"sync/atomic"

	"github.com/metasrv/metasrv"
)

// copyLimitStore holds the bandwidth limits for copying replicas.
type copyLimitStore struct {
	limits atomic.Pointer[copyLimits] // nil before SetCopyRateLimits
}

// copyLimits is an immutable set of per-node bandwidth limits, with a default for unlisted nodes.
type copyLimits struct {
	byNode       map[metasrv.NodeID]uint64
	defaultLimit uint64
}

// SetCopyRateLimits implements [Tracker.SetCopyRateLimits].
func (s *copyLimitStore) SetCopyRateLimits(byNode map[metasrv.NodeID]uint64, others uint64) {
	if prev := s.limits.Load(); prev != nil && prev.defaultLimit == others && maps.Equal(prev.byNode, byNode) {
		return
	}
	s.limits.Store(&copyLimits{byNode: maps.Clone(byNode), defaultLimit: others})
}

// CopyLimit implements [Tracker.CopyLimit].
func (s *copyLimitStore) CopyLimit(node metasrv.NodeID) uint64 {
	limits := s.limits.Load()
	if limits == nil {
		return 0
	}
	if limit, ok := limits.byNode[node]; ok {
		return limit
	}
	return limits.defaultLimit
}
