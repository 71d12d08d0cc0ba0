package raftfsm

import (
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// This file keeps the former names of types and functions, for programs outside this
// repository.

// ErrDamaged is disk.ErrDamaged.
//
// Deprecated: use disk.ErrDamaged.
var ErrDamaged = disk.ErrDamaged

// Types of the log.
//
// Deprecated: use the types of package logstore.
type (
	LogStore      = logstore.Kind
	LogStoreError = logstore.KindError
	LogRetention  = logstore.Retention
	LogCall       = logstore.Call
	LogCallKind   = logstore.CallKind
)

// Constants of the log.
//
// Deprecated: use the constants of package logstore.
const (
	LogStoreBolt       = logstore.Bolt
	LogStoreWAL        = logstore.WAL
	MinLogEntries      = logstore.MinEntries
	WriteConfiguration = logstore.WriteConfiguration
	WriteNoop          = logstore.WriteNoop
	WriteCommand       = logstore.WriteCommand
	WriteTerm          = logstore.WriteTerm
	WriteVote          = logstore.WriteVote
	DropEntries        = logstore.DropEntries
	ReadEntry          = logstore.ReadEntry
)

// DefaultLogRetention returns logstore.DefaultRetention().
//
// Deprecated: use logstore.DefaultRetention.
func DefaultLogRetention() LogRetention { return logstore.DefaultRetention() }

// RetainEntries returns logstore.RetainEntries(n).
//
// Deprecated: use logstore.RetainEntries.
func RetainEntries(n uint64) LogRetention { return logstore.RetainEntries(n) }

// Network and TCP connect members.
//
// Deprecated: use the types of package peernet.
type (
	Network = peernet.Network
	TCP     = peernet.TCP
)

// WhileMapped does nothing.
//
// Deprecated: server.Node has this method, so it stays for programs that call it.
func (n *Node) WhileMapped(func()) {}

// FoundersError is the former name of InitialClusterError.
//
// Deprecated: Use InitialClusterError.
type FoundersError = InitialClusterError

// MustBeEmpty calls CheckEmpty.
//
// Deprecated: Use CheckEmpty.
func (o StoppedMember) MustBeEmpty() error { return o.CheckEmpty() }

// Stopped is the former name of StoppedMember.
//
// Deprecated: Use StoppedMember.
type Stopped = StoppedMember

// Saved is the former name of SavedState.
//
// Deprecated: Use SavedState.
type Saved = SavedState

// Found is the former name of StateSummary.
//
// Deprecated: Use StateSummary.
type Found = StateSummary

// Change is the former name of MemberChangeOptions.
//
// Deprecated: Use MemberChangeOptions.
type Change = MemberChangeOptions

// Removal is the former name of RemoveMemberOptions.
//
// Deprecated: Use RemoveMemberOptions.
type Removal = RemoveMemberOptions

// EndedError is the former name of MembershipEndedError.
//
// Deprecated: Use MembershipEndedError.
type EndedError = MembershipEndedError

// Split is the former name of StateDivergence.
//
// Deprecated: Use StateDivergence.
func (n *Node) Split() string { return n.StateDivergence() }
