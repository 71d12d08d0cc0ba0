package state

import "encoding/binary"

// A restored state doesn't know which ids and versions were issued after its backup, or after
// earlier restores. To avoid reusing them, each sequence restarts at a value derived from the wall
// time of the restore. That value is unused as long as the sequence has grown more slowly than its
// SequenceRate.

const (
	restoredAtKey = "sys/restored"
	// rateOriginMs is the time at which the clock-derived sequence values are zero: 2025-01-01 UTC.
	rateOriginMs = 1_735_689_600_000
	// restoreJumpSeconds applies if a restored sequence already exceeds the value derived from the
	// clock. The sequence then skips ahead by this many seconds of growth at its SequenceRate.
	restoreJumpSeconds = 1 << 20
)

// SequenceRate is the assumed maximum growth of a sequence per second. It converts the time of a
// restore to a safe restart value.
type SequenceRate uint64

const (
	// IDRate is the SequenceRate for revisions and 64-bit ids. At this rate they stay below 2^53
	// for 270 years.
	IDRate SequenceRate = 1 << 20
	// VersionRate is the SequenceRate for epochs and versions. It is low to keep their varints
	// short, because every record stores them.
	VersionRate SequenceRate = 1 << 10
	// TableIDRate is the SequenceRate for table ids. At this rate their 32 bits last until 2059.
	TableIDRate SequenceRate = 4
)

// SetRestoredAt records the wall time of a restore, in milliseconds since 1970. The recorded time
// always rises, even if the clock is wrong.
func SetRestoredAt(tx Tx, ms int64) {
	tx.Put(restoredAtKey, binary.BigEndian.AppendUint64(nil, max(uint64(max(ms, 0)), RestoredAt(tx)+1)))
}

// RestoredAt returns the time of the latest restore or recovery, in Unix milliseconds. It returns 0
// if there was none, or if it was done by a release that didn't record the time.
func RestoredAt(v interface{ Get(string) ([]byte, bool) }) uint64 {
	if value, _ := v.Get(restoredAtKey); len(value) == 8 {
		return binary.BigEndian.Uint64(value)
	}
	return 0
}

// MinAfterRestore returns the minimum value for a sequence with rate r, derived from the time of
// the latest restore. It is 0 if v was never restored.
func (r SequenceRate) MinAfterRestore(v View) uint64 {
	ms := max(RestoredAt(v), rateOriginMs) - rateOriginMs
	return ms/1000*uint64(r) + ms%1000*uint64(r)/1000
}

// ValueAfterRestore returns the value at which a sequence resumes after a restore. n is its value
// in the backup.
func (r SequenceRate) ValueAfterRestore(v View, n uint64) uint64 {
	if floor := r.MinAfterRestore(v); floor > n {
		return floor
	}
	return n + restoreJumpSeconds*uint64(r)
}

// AdvanceAfterRestore advances the sequence stored under key past all numbers that may have been
// issued since the backup. See ValueAfterRestore.
func (r SequenceRate) AdvanceAfterRestore(tx Tx, key string, first uint64) {
	AdvanceSequencePast(tx, key, first, r.ValueAfterRestore(tx, PeekSequence(tx, key, first))-1)
}

// AdvanceSequencePast advances the sequence stored under key, if necessary, so that its next number
// is greater than last.
func AdvanceSequencePast(tx Tx, key string, first, last uint64) {
	if next := PeekSequence(tx, key, first); next <= last {
		AdvanceSequence(tx, key, first, last+1-next)
	}
}

// RestoreHook adjusts the records of one package in a state that was restored or recovered. For
// example, it raises id sequences beyond the ids that the lost changes may have used.
type RestoreHook = func(Tx) error
