package store

import (
	"context"
	"database/sql"
	"fmt"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// LogBatch is a run of consecutive log records sent by the region leader, like Raft's
// AppendEntries.
type LogBatch struct {
	// Epoch is the leader's epoch. EpochStart is the sequence number of the last write before that
	// epoch.
	Epoch, EpochStart uint64
	// Previous is the position of the record that precedes Records.
	Previous Position
	Records  []*tsdbpb.LogRecord
	// Committed is the leader's last committed sequence number. Writes up to it are never rolled
	// back.
	Committed uint64
}

// lastSeq returns the sequence number of t's last record, or t.Previous.Seq if there is none.
func (t LogBatch) lastSeq() uint64 { return t.Previous.Seq + uint64(len(t.Records)) }

// Replay stores the leader's records from t on a follower, and persists the leader's epoch. It
// first rolls back conflicting writes, including older-epoch writes after t.EpochStart.
//
// If matched is true, the replica durably has the leader's log through the end of t. Otherwise no
// records were stored, and hint is the last position that the logs may share.
//
// Replay returns ErrStaleEpoch if the replica has a newer epoch or itself leads in t.Epoch. It
// returns ErrDiverged if a conflicting write can't be rolled back.
func (r *Replica) Replay(ctx context.Context, t LogBatch) (matched bool, hint Position, err error) {
	if s := r.State(); len(t.Records) == 0 && s.LeaderEpoch == t.Epoch && !s.Leads() && t.Previous == s.LastPosition() && s.Committed >= min(t.Committed, t.lastSeq()) {
		return true, hint, r.DamageError()
	}
	work := r.store.processor.Begin()
	defer work.End(ctx)
	var fresh []*tsdbpb.LogRecord
	largest, learns := 0, false
	for _, record := range t.Records {
		largest = max(largest, int(record.GetRows().GetRowCount()))
	}
	err = r.update(ctx, largest, func(tx *sql.Tx, s *State) error {
		if err := acceptLeaderEpoch(s, t.Epoch); err != nil {
			return err
		}
		if err := r.truncateStaleTail(ctx, tx, s, t); err != nil {
			return err
		}
		matched, hint, err = logContainsPosition(ctx, tx, s, t.Previous)
		if err != nil || !matched {
			return err
		}
		fresh = t.Records[min(s.StoredSeq-t.Previous.Seq, uint64(len(t.Records))):] // skip duplicates
		for _, record := range t.Records {
			if err := r.replayRecord(ctx, tx, s, record, t.Committed); err != nil {
				return err
			}
			work.Wait(ctx) // a follower that catches up must not hold up all other work
		}
		s.Committed = max(s.Committed, min(t.Committed, t.lastSeq()))
		learns = s.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
		return nil
	})
	if err != nil {
		return false, Position{}, fmt.Errorf("replicate region %s: %w", r.region, err)
	}
	if !learns { // a learner's catch-up doesn't count as client load
		r.recordWriteLoad(fresh)
	}
	return matched, hint, nil
}

// acceptLeaderEpoch updates s to follow the leader of epoch, demoting a former leader. It returns
// ErrStaleEpoch if epoch is outdated.
func acceptLeaderEpoch(s *State, epoch uint64) error {
	if epoch < s.LeaderEpoch {
		return fmt.Errorf("%w: %d, the replica has %d", ErrStaleEpoch, epoch, s.LeaderEpoch)
	}
	if s.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
		if epoch == s.LeaderEpoch {
			return fmt.Errorf("%w: the replica leads in epoch %d itself", ErrStaleEpoch, epoch)
		}
		s.Role, s.Demoted = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER, false
	}
	s.LeaderEpoch = epoch
	return nil
}

// truncateStaleTail rolls back an earlier leader's writes after t.EpochStart, which the current
// leader doesn't have. It keeps the current leader's writes, so that a delayed request can't delete
// them.
func (r *Replica) truncateStaleTail(ctx context.Context, tx *sql.Tx, s *State, t LogBatch) error {
	if s.StoredSeq <= t.EpochStart {
		return nil
	}
	epoch, err := epochAt(ctx, tx, t.EpochStart+1)
	if err != nil || epoch == t.Epoch {
		return err
	}
	return r.truncateLog(ctx, tx, s, t.EpochStart)
}

// logContainsPosition reports whether the local log contains position p. If not, hint is the
// position that the leader should probe next.
func logContainsPosition(ctx context.Context, tx *sql.Tx, s *State, p Position) (matched bool, hint Position, err error) {
	if p.Seq > s.StoredSeq {
		return false, s.LastPosition(), nil
	}
	epoch, err := epochAt(ctx, tx, p.Seq)
	if err != nil || epoch == p.Epoch {
		return err == nil, Position{}, err
	}
	hint, err = lastPositionAtMost(ctx, tx, p)
	return false, hint, err
}

// replayRecord stores a record of the leader, unless the replica already has it.
func (r *Replica) replayRecord(ctx context.Context, tx *sql.Tx, s *State, record *tsdbpb.LogRecord, committed uint64) error {
	if record.GetSeq() <= s.StoredSeq {
		epoch, err := epochAt(ctx, tx, record.GetSeq())
		if err != nil || epoch == record.GetEpoch() {
			return err
		}
		if err := r.truncateLog(ctx, tx, s, record.GetSeq()-1); err != nil {
			return err
		}
	}
	return r.storeRecord(ctx, tx, s, record, true, record.GetSeq() > committed)
}
