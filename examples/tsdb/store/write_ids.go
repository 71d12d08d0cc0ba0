package store

import (
	"context"
	"database/sql"
	"errors"
	"time"
)

const (
	// writeIDRetention is how long a write id is kept for deduplication. It far exceeds the
	// clients' retry period.
	writeIDRetention = 5 * time.Minute
	// minWriteIDs and maxWriteIDs bound the number of retained write ids, overriding
	// writeIDRetention. Each id uses about 60 bytes on disk.
	minWriteIDs = 1_000
	maxWriteIDs = 500_000
	// ageSampleInterval is the minimum interval between the samples used to estimate the age of
	// writes.
	ageSampleInterval = 15 * time.Second
)

// writeAgeTracker estimates the age of writes from periodic (time, sequence number) samples. Writes
// from before the replica was loaded are treated as written at load time.
type writeAgeTracker struct{ samples []ageSample }

// ageSample records the last sequence number that had been stored at a given time.
type ageSample struct {
	at  time.Time
	seq uint64
}

// addSample samples the last stored sequence number, at most once per ageSampleInterval.
func (a *writeAgeTracker) addSample(now time.Time, stored uint64) {
	if n := len(a.samples); n == 0 || now.Sub(a.samples[n-1].at) >= ageSampleInterval {
		a.samples = append(a.samples, ageSample{now, stored})
	}
}

// truncate clamps the samples after a log rollback, so that new writes that reuse sequence numbers
// don't look old.
func (a *writeAgeTracker) truncate(to uint64) {
	for i := range a.samples {
		a.samples[i].seq = min(a.samples[i].seq, to)
	}
}

// lastExpiredSeq returns the highest sequence number whose write id may be deleted.
func (a *writeAgeTracker) lastExpiredSeq(now time.Time, stored uint64) uint64 {
	isOld := func(m ageSample) bool { return now.Sub(m.at) >= writeIDRetention }
	for len(a.samples) > 1 && isOld(a.samples[1]) {
		a.samples = a.samples[1:]
	}
	old := uint64(0)
	if len(a.samples) > 0 && isOld(a.samples[0]) {
		old = a.samples[0].seq
	}
	old = max(old, stored-min(stored, maxWriteIDs))
	return min(old, stored-min(stored, minWriteIDs))
}

// findWrite reports whether w was stored before. seq is 0 if w is not an entry of this log: its
// id is inherited from another region, or only one of its earlier ids is known.
func findWrite(ctx context.Context, tx *sql.Tx, w Write) (seq uint64, found bool, err error) {
	for i, id := range append([][]byte{w.ID}, w.EarlierIDs...) {
		var stored int64
		err := tx.QueryRowContext(ctx, "SELECT seq FROM writes WHERE write_id = ?", id).Scan(&stored)
		if errors.Is(err, sql.ErrNoRows) {
			continue
		}
		if i == 0 && stored > 0 {
			seq = uint64(stored)
		}
		return seq, err == nil, err
	}
	return 0, false, nil
}

// expireWriteIDs deletes expired write ids. It deletes at most about two ids per newly added write,
// so that a large deletion never delays a write.
func (r *Replica) expireWriteIDs(ctx context.Context, tx *sql.Tx, stored, added uint64) error {
	now := time.Now()
	r.ages.addSample(now, stored)
	old := r.ages.lastExpiredSeq(now, stored)
	if old == 0 {
		return nil
	}
	var first sql.NullInt64
	if err := tx.QueryRowContext(ctx, "SELECT min(seq) FROM writes").Scan(&first); err != nil || !first.Valid {
		return err
	}
	upTo := min(int64(old), first.Int64+2*int64(added)+100) // inherited ids have negative numbers
	_, err := tx.ExecContext(ctx, "DELETE FROM writes WHERE seq <= ?", upTo)
	return err
}
