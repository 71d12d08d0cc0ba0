// Package statecheck detects members whose states have diverged.
//
// Members that have applied the same entries have the same state, barring hardware faults and bugs.
// Each member compares its state hashes with the other members' hashes. A member that disagrees
// with a majority must stop, because it would serve wrong data. If no hash has a majority (a
// split), the correct state is unknown, so the cluster refuses writes but serves reads.
//
// The caller fetches the hashes of the other members.
package statecheck

import (
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Checker compares state hashes across members and keeps the latest result. Only one goroutine may
// call Compare and Reset. The other methods are safe for concurrent use.
type Checker struct {
	log *slog.Logger
	// divergence is nil unless the states differ and no majority agrees on one.
	divergence    atomic.Pointer[divergence]
	comparedIndex atomic.Uint64
}

// NewChecker returns a Checker that logs when the members' states diverge without a majority, and
// when they agree again.
func NewChecker(log *slog.Logger) *Checker { return &Checker{log: log} }

// Compare compares this member's state hashes with the other members' hashes. voters is the total
// number of voters, including those without a report. Compare returns an error if a majority agrees
// on a different hash.
func (c *Checker) Compare(self Report, others []Report, voters int) error {
	result := compare(self, others, voters)
	if result.matchedIndex > 0 {
		c.comparedIndex.Store(result.matchedIndex)
	}
	if result.outvotedReason != "" {
		return errors.New(result.outvotedReason)
	}
	c.setDivergence(result.remainingDivergence(c.divergence.Load(), voters))
	return nil
}

// Reset clears any recorded divergence. It is called when this member can't compare its state with
// other members.
func (c *Checker) Reset() { c.setDivergence(nil) }

// LastMatchedIndex returns the latest index at which another member had the same state, or 0.
func (c *Checker) LastMatchedIndex() uint64 { return c.comparedIndex.Load() }

// Divergence describes how the members' states differ if no state has a majority. Otherwise it
// returns "".
func (c *Checker) Divergence() string {
	if s := c.divergence.Load(); s != nil {
		return s.cause
	}
	return ""
}

// setDivergence stores s and logs the transition. Writes are refused while s is not nil.
func (c *Checker) setDivergence(s *divergence) {
	previous := c.divergence.Swap(s)
	switch {
	case s == nil && previous != nil:
		c.log.Info("a majority of the members agrees on the state again, so writes are accepted")
	case s != nil && previous == nil:
		c.log.Error("writes are refused, because the members have different states and no majority agrees on one. Keep all data folders. Save a snapshot of each "+
			"member, find out which one is right, and restore it", "cause", s.cause)
	}
}

// RequireAgreement returns ErrStatesDiffer while the members' states differ and none has a
// majority. Membership commands are exempt, because an operator repairs the cluster by removing and
// adding members.
func (c *Checker) RequireAgreement(kind storagepb.CommandKind) error {
	split := c.Divergence()
	if split == "" || kind == storagepb.CommandKind_COMMAND_KIND_REMOVE_MEMBER || kind == storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER {
		return nil
	}
	return metasrv.ErrStatesDiffer.With("writes are refused, but reads still work: %s. Keep all data folders. Save a snapshot of each member, "+
		"find out which one is right, and restore it", split)
}
