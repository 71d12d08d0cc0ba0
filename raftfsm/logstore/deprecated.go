package logstore

import "github.com/hashicorp/raft"

// Feed is the former name of BeginTransfer.
//
// Deprecated: Use BeginTransfer.
func (p *Pins) Feed(id raft.ServerID, index uint64) *Pin { return p.BeginTransfer(id, index) }

// Fed is the former name of EndTransfer.
//
// Deprecated: Use EndTransfer.
func (p *Pins) Fed(id raft.ServerID, held *Pin, has bool) { p.EndTransfer(id, held, has) }

// Presses is the former name of IsTransferUrgent.
//
// Deprecated: Use IsTransferUrgent.
func (p *Pins) Presses(id raft.ServerID) bool { return p.IsTransferUrgent(id) }

// SetFounding is the former name of SetBootstrapping.
//
// Deprecated: Use SetBootstrapping.
func (s *Store) SetFounding(bootstrapping bool) { s.SetBootstrapping(bootstrapping) }

// Before calls MaxDroppableIndex.
//
// Deprecated: Use MaxDroppableIndex.
func (p *Pins) Before() uint64 { return p.MaxDroppableIndex() }

// Kept calls StateIndexes.
//
// Deprecated: Use StateIndexes.
func (s *Store) Kept() (flushed, applied uint64) { return s.StateIndexes() }

// SetKept calls SetStateIndexesFunc.
//
// Deprecated: Use SetStateIndexesFunc.
func (s *Store) SetKept(indexes func() (flushed, applied uint64)) { s.SetStateIndexesFunc(indexes) }

// Durable calls CapToDurable.
//
// Deprecated: Use CapToDurable.
func (s *Store) Durable(index uint64) uint64 { return s.CapToDurable(index) }

// Refusing calls CheckWritable.
//
// Deprecated: Use CheckWritable.
func (s *Store) Refusing() error { return s.CheckWritable() }

// NoteEnd is the former name of PersistLastIndex.
//
// Deprecated: Use PersistLastIndex.
func (s *Store) NoteEnd() { s.PersistLastIndex() }

// Claim is the former name of LoadOrStoreOwner.
//
// Deprecated: Use LoadOrStoreOwner.
func (s *Store) Claim(owner uint64) (uint64, error) { return s.LoadOrStoreOwner(owner) }

// Refusals is the former name of DiskFullEvents.
//
// Deprecated: Use DiskFullEvents.
func (s *Store) Refusals() <-chan struct{} { return s.DiskFullEvents() }

// IsRefused is the former name of IsWaitingForDiskSpace.
//
// Deprecated: Use IsWaitingForDiskSpace.
func (s *Store) IsRefused() bool { return s.IsWaitingForDiskSpace() }

// SetLeads is the former name of SetIsLeaderFunc.
//
// Deprecated: Use SetIsLeaderFunc.
func (s *Store) SetLeads(leads func() bool) { s.SetIsLeaderFunc(leads) }

// IsBlocking is the former name of IsRaftBlockedOnWrite.
//
// Deprecated: Use IsRaftBlockedOnWrite.
func (s *Store) IsBlocking() bool { return s.IsRaftBlockedOnWrite() }

// Blocked is the former name of RaftBlockedEvents.
//
// Deprecated: Use RaftBlockedEvents.
func (s *Store) Blocked() <-chan struct{} { return s.RaftBlockedEvents() }

// Acknowledged is the former name of AdvancePin.
//
// Deprecated: Use AdvancePin.
func (p *Pins) Acknowledged(id raft.ServerID, index, commitIndex uint64) {
	p.AdvancePin(id, index, commitIndex)
}

// Written is the former name of BytesWritten.
//
// Deprecated: Use BytesWritten.
func (p *Pins) Written() uint64 { return p.BytesWritten() }
