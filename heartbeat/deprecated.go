package heartbeat

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Adopt is another name for RestoreHook.
//
// Deprecated: Use RestoreHook.
func Adopt(tx state.Tx) error { return RestoreHook(tx) }

// AttentionPeriod is another name for TickInterval.
//
// Deprecated: Use TickInterval.
const AttentionPeriod = TickInterval

// Attend is another name for Tick.
//
// Deprecated: Use Tick.
func (t *Tracker) Attend() { t.Tick() }

// Patience is another name for InstructionTimeout.
//
// Deprecated: Use InstructionTimeout.
func (t *Tracker) Patience(node metasrv.NodeID, base time.Duration, now time.Time) time.Duration {
	return t.InstructionTimeout(node, base, now)
}

// NoteInability is another name for NoteFailure.
//
// Deprecated: Use NoteFailure.
func (t *Tracker) NoteInability(node metasrv.NodeID, why string, now time.Time) (until time.Time, began bool) {
	return t.NoteFailure(node, why, now)
}

// OnlyPresentLeases is another name for OnlyCurrentLeases.
//
// Deprecated: Use OnlyCurrentLeases.
func (t *Tracker) OnlyPresentLeases() bool { return t.OnlyCurrentLeases() }

// Turns is another name for Slots.
//
// Deprecated: Use Slots.
type Turns = Slots

// NewTurns is another name for NewSlots.
//
// Deprecated: Use NewSlots.
func NewTurns(n int) *Slots { return NewSlots(n) }

// DefaultTurns is another name for DefaultSlots.
//
// Deprecated: Use DefaultSlots.
func DefaultTurns() int { return DefaultSlots() }

// Take is another name for Acquire.
//
// Deprecated: Use Acquire.
func (s *Slots) Take(ctx context.Context) error { return s.Acquire(ctx) }

// Give is another name for Release.
//
// Deprecated: Use Release.
func (s *Slots) Give() { s.Release() }

// CountIn is the former name of SetCounters.
//
// Deprecated: Use SetCounters.
func (t *Tracker) CountIn(c *Counters) {
	t.SetCounters(c)
}

// WaitFor is the former name of BlockingLease.
//
// Deprecated: Use BlockingLease.
func (t *Tracker) WaitFor(node metasrv.NodeID, region metasrv.RegionID, now time.Time) (LeaseWait, bool) {
	return t.BlockingLease(node, region, now)
}

// MayWait is the former name of BlockedRegions.
//
// Deprecated: Use BlockedRegions.
func (t *Tracker) MayWait(node metasrv.NodeID, now time.Time) (withheld []metasrv.RegionID, silent bool) {
	return t.BlockedRegions(node, now)
}

// HandedOver is the former name of PendingHandovers.
//
// Deprecated: Use PendingHandovers.
func (t *Tracker) HandedOver() []metasrv.RegionID {
	return t.PendingHandovers()
}

// Doubtful is the former name of DoubtfulAfter.
//
// Deprecated: Use DoubtfulAfter.
func (c Config) Doubtful() time.Duration {
	return c.DoubtfulAfter()
}
