package heartbeat

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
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

// OnlyPresentLeases is another name for AllLeasesFitCurrentDuration.
//
// Deprecated: Use AllLeasesFitCurrentDuration.
func (t *Tracker) OnlyPresentLeases() bool { return t.AllLeasesFitCurrentDuration() }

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

// MayWait is the former name of WithheldRegions.
//
// Deprecated: Use WithheldRegions.
func (t *Tracker) MayWait(node metasrv.NodeID, now time.Time) (withheld []metasrv.RegionID, silent bool) {
	return t.WithheldRegions(node, now)
}

// HandedOver is the former name of PendingHandovers.
//
// Deprecated: Use PendingHandovers.
func (t *Tracker) HandedOver() []metasrv.RegionID {
	return t.PendingHandovers()
}

// Failed is the former name of FailedNodes.
//
// Deprecated: Use FailedNodes.
func (t *Tracker) Failed(now time.Time) (failed []metasrv.NodeID, next time.Time) {
	return t.FailedNodes(now)
}

// Withhold is the former name of WithholdLease.
//
// Deprecated: Use WithholdLease.
func (t *Tracker) Withhold(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	return t.WithholdLease(node, region)
}

// Release is the former name of ResumeRegionLease.
//
// Deprecated: Use ResumeRegionLease.
func (t *Tracker) Release(node metasrv.NodeID, region metasrv.RegionID) {
	t.ResumeRegionLease(node, region)
}

// WithheldUntil is the former name of WithheldLeaseExpiry.
//
// Deprecated: Use WithheldLeaseExpiry.
func (t *Tracker) WithheldUntil(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	return t.WithheldLeaseExpiry(node, region)
}

// Withheld is the former name of WithheldRegionCount.
//
// Deprecated: Use WithheldRegionCount.
func (t *Tracker) Withheld() int { return t.WithheldRegionCount() }

// WithholdWriter is the former name of WithholdWriterLease.
//
// Deprecated: Use WithholdWriterLease.
func (t *Tracker) WithholdWriter(node metasrv.NodeID) time.Time { return t.WithholdWriterLease(node) }

// ReleaseWriter is the former name of ResumeWriterLease.
//
// Deprecated: Use ResumeWriterLease.
func (t *Tracker) ReleaseWriter(node metasrv.NodeID) { t.ResumeWriterLease(node) }

// LongWaits is the former name of BlockingLeases.
//
// Deprecated: Use BlockingLeases.
func (t *Tracker) LongWaits(now time.Time) []LeaseWait { return t.BlockingLeases(now) }

// Has is the former name of HasReplica.
//
// Deprecated: Use HasReplica.
func (t *Tracker) Has(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) bool {
	return t.HasReplica(node, region, replica)
}

// Absent is the former name of MissingReplicas.
//
// Deprecated: Use MissingReplicas.
func (t *Tracker) Absent() []NodeAbsence { return t.MissingReplicas() }

// Unled is the former name of PendingPromotions.
//
// Deprecated: Use PendingPromotions.
func (t *Tracker) Unled() []PendingPromotion { return t.PendingPromotions() }

// NoteUnreached is the former name of RecordUnreachable.
//
// Deprecated: Use RecordUnreachable.
func (t *Tracker) NoteUnreached(node metasrv.NodeID, now time.Time) { t.RecordUnreachable(node, now) }

// NoteUnfit is the former name of RecordFailedPromotion.
//
// Deprecated: Use RecordFailedPromotion.
func (t *Tracker) NoteUnfit(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) {
	t.RecordFailedPromotion(node, replica, now)
}

// Unfit is the former name of InElectionBackoff.
//
// Deprecated: Use InElectionBackoff.
func (t *Tracker) Unfit(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) bool {
	return t.InElectionBackoff(node, replica, now)
}

// Refusal is the former name of LastInstructionError.
//
// Deprecated: Use LastInstructionError.
func (t *Tracker) Refusal(node metasrv.NodeID, replica metasrv.ReplicaID) string {
	return t.LastInstructionError(node, replica)
}

// SettledRefusal is the former name of RepeatedInstructionError.
//
// Deprecated: Use RepeatedInstructionError.
func (t *Tracker) SettledRefusal(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) string {
	return t.RepeatedInstructionError(node, region, replica)
}

// IsCrowded is the former name of IsNodeQuotaHalfUsed.
//
// Deprecated: Use IsNodeQuotaHalfUsed.
func (t *Tracker) IsCrowded(v state.View, now time.Time) bool { return t.IsNodeQuotaHalfUsed(v, now) }

// Forgettable is the former name of ExpiredRegistrations.
//
// Deprecated: Use ExpiredRegistrations.
func (t *Tracker) Forgettable(v state.View, now time.Time, silence time.Duration, exclude func(metasrv.NodeID) bool) ([]*storagepb.SilentNode, error) {
	return t.ExpiredRegistrations(v, now, silence, exclude)
}

// Bar is the former name of BlockSilentNodes.
//
// Deprecated: Use BlockSilentNodes.
func (t *Tracker) Bar(nodes []*storagepb.SilentNode, now time.Time, silence time.Duration) []*storagepb.SilentNode {
	return t.BlockSilentNodes(nodes, now, silence)
}

// Admit is the former name of UnblockNodes.
//
// Deprecated: Use UnblockNodes.
func (t *Tracker) Admit(nodes []*storagepb.SilentNode) { t.UnblockNodes(nodes) }

// HeldFor is the former name of LeaseWithMargin.
//
// Deprecated: Use LeaseWithMargin.
func HeldFor(lease time.Duration) time.Duration { return LeaseWithMargin(lease) }

// Value is the former name of EncodedNode.
//
// Deprecated: Use EncodedNode.
func Value(v state.View, id metasrv.NodeID) []byte { return EncodedNode(v, id) }

// Changed is the former name of DecodeNodeChange.
//
// Deprecated: Use DecodeNodeChange.
func Changed(c *state.Change) (before, after *storagepb.NodeRecord, ok bool, err error) {
	return DecodeNodeChange(c)
}

// Hold is the former name of ElectWriters.
//
// Deprecated: Use ElectWriters.
func (e *Elections) Hold(ctx context.Context, view state.View, paused string) error {
	return e.ElectWriters(ctx, view, paused)
}

// Standing is the former name of LeaseEligibility.
//
// Deprecated: Use LeaseEligibility.
type Standing = LeaseEligibility

// Agreement is the former name of ComparisonResult.
//
// Deprecated: Use ComparisonResult.
type Agreement = ComparisonResult

// UnledRegion is the former name of PendingPromotion.
//
// Deprecated: Use PendingPromotion.
type UnledRegion = PendingPromotion

// ForgetSince is the former name of ForgetNodesMinVersion.
//
// Deprecated: Use ForgetNodesMinVersion.
const ForgetSince = ForgetNodesMinVersion
