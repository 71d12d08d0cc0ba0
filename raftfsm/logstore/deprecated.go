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

// Presses is the former name of IsUrgent.
//
// Deprecated: Use IsUrgent.
func (p *Pins) Presses(id raft.ServerID) bool { return p.IsUrgent(id) }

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
