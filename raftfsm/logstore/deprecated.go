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
