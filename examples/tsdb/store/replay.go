package store

import (
	"context"
	"database/sql"
	"fmt"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Tail is a part of the region leader's log.
type Tail struct {
	// Epoch is the leader's epoch. EpochStart is the last log position before that epoch.
	Epoch, EpochStart uint64
	// Previous is the position before Records.
	Previous Position
	Records  []*tsdbpb.LogRecord
	// Committed is the last committed log position. Writes up to there are never undone.
	Committed uint64
}

// end returns the last log position of the part.
func (t Tail) end() uint64 { return t.Previous.Seq + uint64(len(t.Records)) }

// Replay makes the log of a replica match a part of the region leader's log. If matched is true,
// the replica durably has the leader's log up to the end of the part. Replay undoes conflicting
// writes. It also undoes writes of earlier epochs after EpochStart. If matched is false, no records
// are stored, and hint is the last position that the two logs may have in common.
//
// Replay also makes the leader's epoch durable. It returns ErrStaleEpoch if the replica has a newer
// epoch, or leads the region in the same epoch. It returns ErrDiverged if a conflicting write can't
// be undone.
func (r *Replica) Replay(ctx context.Context, t Tail) (matched bool, hint Position, err error) {
	if s := r.State(); len(t.Records) == 0 && s.LeaderEpoch == t.Epoch && !s.Leads() && t.Previous == s.End() && s.Committed >= min(t.Committed, t.end()) {
		return true, hint, r.Damage()
	}
	work := r.store.processor.Begin()
	defer work.End(ctx)
	var fresh []*tsdbpb.LogRecord
	largest, learns := 0, false
	for _, record := range t.Records {
		largest = max(largest, int(record.GetRows().GetRowCount()))
	}
	err = r.update(ctx, largest, func(tx *sql.Tx, s *State) error {
		if err := follow(s, t.Epoch); err != nil {
			return err
		}
		if err := r.truncateStaleTail(ctx, tx, s, t); err != nil {
			return err
		}
		matched, hint, err = matchesAt(ctx, tx, s, t.Previous)
		if err != nil || !matched {
			return err
		}
		fresh = t.Records[min(s.StoredSeq-t.Previous.Seq, uint64(len(t.Records))):] // without repeated ones
		for _, record := range t.Records {
			if err := r.replayOne(ctx, tx, s, record, t.Committed); err != nil {
				return err
			}
			work.Wait(ctx) // a follower that catches up must not hold up all other work
		}
		s.Committed = max(s.Committed, min(t.Committed, t.end()))
		learns = s.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
		return nil
	})
	if err != nil {
		return false, Position{}, fmt.Errorf("replicate region %s: %w", r.region, err)
	}
	if !learns { // a learner's catch-up is a copy, and not client load
		r.countWrites(fresh)
	}
	return matched, hint, nil
}

// follow makes the replica follow the leader of an epoch.
func follow(s *State, epoch uint64) error {
	if epoch < s.LeaderEpoch && !broken("epoch") {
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

// truncateStaleTail undoes the writes after EpochStart if they are from an earlier epoch. For a
// delayed request of the same leader, there is nothing to undo.
func (r *Replica) truncateStaleTail(ctx context.Context, tx *sql.Tx, s *State, t Tail) error {
	if s.StoredSeq <= t.EpochStart {
		return nil
	}
	epoch, err := epochAt(ctx, tx, t.EpochStart+1)
	if err != nil || epoch == t.Epoch {
		return err
	}
	return r.truncateLog(ctx, tx, s, t.EpochStart)
}

// matchesAt reports whether the replica has the record at a position. If not, hint is where to
// search next.
func matchesAt(ctx context.Context, tx *sql.Tx, s *State, p Position) (matched bool, hint Position, err error) {
	if p.Seq > s.StoredSeq {
		return false, s.End(), nil
	}
	epoch, err := epochAt(ctx, tx, p.Seq)
	if err != nil || epoch == p.Epoch {
		return err == nil, Position{}, err
	}
	hint, err = commonAt(ctx, tx, p)
	return false, hint, err
}

// replayOne stores a record of the leader, unless the replica already has it.
func (r *Replica) replayOne(ctx context.Context, tx *sql.Tx, s *State, record *tsdbpb.LogRecord, committed uint64) error {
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
