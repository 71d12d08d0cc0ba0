package store

import (
	"context"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// ErrNoWrites is the former name of ErrDiskNotWritable.
//
// Deprecated: Use ErrDiskNotWritable.
var ErrNoWrites = ErrDiskNotWritable

// Appended is the former name of AppendResult.
//
// Deprecated: Use AppendResult.
type Appended = AppendResult

// Receiving is the former name of IncomingSnapshot.
//
// Deprecated: Use IncomingSnapshot.
type Receiving = IncomingSnapshot

// Tail is the former name of LogBatch.
//
// Deprecated: Use LogBatch.
type Tail = LogBatch

// Disk is the former name of LastDiskError.
//
// Deprecated: Use LastDiskError.
func (s *Store) Disk() error { return s.LastDiskError() }

// TryDisk is the former name of ProbeDisk.
//
// Deprecated: Use ProbeDisk.
func (s *Store) TryDisk() error { return s.ProbeDisk() }

// CheckDisk is the former name of ProbeDiskIfFailed.
//
// Deprecated: Use ProbeDiskIfFailed.
func (s *Store) CheckDisk() error { return s.ProbeDiskIfFailed() }

// Receive is the former name of ReceiveSnapshot.
//
// Deprecated: Use ReceiveSnapshot.
func (s *Store) Receive(r *Replica) (*IncomingSnapshot, error) { return s.ReceiveSnapshot(r) }

// Hold is the former name of PinLogFrom.
//
// Deprecated: Use PinLogFrom.
func (r *Replica) Hold(seq uint64) { r.PinLogFrom(seq) }

// Held is the former name of FirstPinnedSeq.
//
// Deprecated: Use FirstPinnedSeq.
func (r *Replica) Held() uint64 { return r.FirstPinnedSeq() }

// Common is the former name of LastCommonPosition.
//
// Deprecated: Use LastCommonPosition.
func (r *Replica) Common(ctx context.Context, p Position) (Position, error) {
	return r.LastCommonPosition(ctx, p)
}

// Log is the former name of ReadLog.
//
// Deprecated: Use ReadLog.
func (r *Replica) Log(ctx context.Context, first uint64, maxBytes int) ([]*tsdbpb.LogRecord, Position, error) {
	return r.ReadLog(ctx, first, maxBytes)
}

// Rows is the former name of ApproxRowCount.
//
// Deprecated: Use ApproxRowCount.
func (r *Replica) Rows(ctx context.Context) (uint64, error) { return r.ApproxRowCount(ctx) }

// Damage is the former name of DamageError.
//
// Deprecated: Use DamageError.
func (r *Replica) Damage() error { return r.DamageError() }

// Change is the former name of UpdateState.
//
// Deprecated: Use UpdateState.
func (r *Replica) Change(ctx context.Context, fn func(s *State) error) error {
	return r.UpdateState(ctx, fn)
}

// End is the former name of LastPosition.
//
// Deprecated: Use LastPosition.
func (s State) End() Position { return s.LastPosition() }

// Older reports whether the pair (epoch, conf) is older than s.
//
// Deprecated: Use IsNewerThan.
func (s State) Older(epoch, conf uint64) bool { return s.IsNewerThan(epoch, conf) }

// Newer reports whether the pair (epoch, conf) is newer than s.
//
// Deprecated: Use IsOlderThan.
func (s State) Newer(epoch, conf uint64) bool { return s.IsOlderThan(epoch, conf) }
