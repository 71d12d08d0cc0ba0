package state

import "encoding/binary"

// A restored state lacks the numbers that were given out after its backup. It also knows nothing of
// earlier restores. So numbers continue from the wall time of the restore. That is above all
// earlier numbers as long as a cluster gives out numbers more slowly than their Rate.

const (
	restoredKey = "sys/restored"
	// rateOriginMs is 2025-01-01 UTC.
	rateOriginMs = 1_735_689_600_000
	// skippedSeconds is how far numbers jump if the clock is behind them.
	skippedSeconds = 1 << 20
)

// Rate is how many numbers of a sequence belong to each second of wall time.
type Rate uint64

const (
	// IDs is the rate of revisions and of 64-bit ids. They stay below 2^53 for 270 years.
	IDs Rate = 1 << 20
	// Versions is the rate of epochs and versions. Each record has them, so they are kept short.
	Versions Rate = 1 << 10
	// TableIDs is the rate of table ids. They have 32 bits, which last until 2059.
	TableIDs Rate = 4
)

// SetRestoredAt records the wall time of a restore, in milliseconds since 1970. The recorded time
// always rises, even if the clock is wrong.
func SetRestoredAt(tx Tx, ms int64) {
	tx.Put(restoredKey, binary.BigEndian.AppendUint64(nil, max(uint64(max(ms, 0)), RestoredAt(tx)+1)))
}

// RestoredAt returns the wall time of the latest restore or recovery, in milliseconds since 1970.
// It returns 0 if there was none, or if an earlier release has made it.
func RestoredAt(v interface{ Get(string) ([]byte, bool) }) uint64 {
	if value, _ := v.Get(restoredKey); len(value) == 8 {
		return binary.BigEndian.Uint64(value)
	}
	return 0
}

// Floor returns the lowest value of a sequence after the latest restore, or 0 if there was none.
func (r Rate) Floor(v View) uint64 {
	ms := max(RestoredAt(v), rateOriginMs) - rateOriginMs
	return ms/1000*uint64(r) + ms%1000*uint64(r)/1000
}

// After returns the value of a sequence after a restore, given its stored value n.
func (r Rate) After(v View, n uint64) uint64 {
	if floor := r.Floor(v); floor > n {
		return floor
	}
	return n + skippedSeconds*uint64(r)
}

// Raise advances the sequence under key of a restored state, as After says.
func (r Rate) Raise(tx Tx, key string, first uint64) {
	Skip(tx, key, first, r.After(tx, Peek(tx, key, first))-1)
}

// Skip advances the sequence under key, so that it gives out no number up to last.
func Skip(tx Tx, key string, first, last uint64) {
	if next := Peek(tx, key, first); next <= last {
		Raise(tx, key, first, last+1-next)
	}
}

// RestoreHook adjusts the records of one package in a state that was restored or recovered. For
// example, it raises id sequences beyond the ids that the lost changes may have used.
type RestoreHook = func(Tx) error
