package succession

import "cmp"

// LogPosition is the epoch and sequence number of a replica's last write. It is zero if the
// log is empty or not reported.
//
// As in raft, a new leader holds all acknowledged writes before it appends any. So if one replica
// is up to date, every replica with an equal or higher position is too.
type LogPosition struct{ Epoch, Sequence uint64 }

// Compare returns -1, 0 or 1 if l is before, equal to or after o.
func (l LogPosition) Compare(o LogPosition) int {
	return cmp.Or(cmp.Compare(l.Epoch, o.Epoch), cmp.Compare(l.Sequence, o.Sequence))
}

// Progress is a replica's reported epoch, role and log position.
type Progress struct {
	// Epoch is the latest epoch that the replica knows. Leads is true if it leads in this epoch.
	Epoch uint64
	Leads bool
	Log   LogPosition
	// HasRows is true if the replica has data. A zero Log means "not reported" if HasRows is true,
	// and "empty" otherwise.
	HasRows bool
	// ReportsLog is true if a zero Log is known to mean "empty".
	ReportsLog bool
}

// Watermark is the progress that a replica had reached before its node restarted. A lower report
// afterwards means that the disk was rolled back, and lacks acknowledged writes.
type Watermark struct {
	reached    Progress
	rolledBack bool
}

// NewWatermark returns the watermark with the given State.
func NewWatermark(reached Progress, rolledBack bool) Watermark {
	return Watermark{reached: reached, rolledBack: rolledBack}
}

// State returns the progress that was reached, and the last result of DetectRollback.
func (w *Watermark) State() (reached Progress, rolledBack bool) { return w.reached, w.rolledBack }

// Raise advances the watermark to the replica's last report before a restart, unless the watermark
// is already ahead.
func (w *Watermark) Raise(last Progress) {
	if last.Log.Compare(w.reached.Log) >= 0 || last.Epoch > w.reached.Epoch && !w.rolledBack {
		*w = Watermark{reached: last}
	}
}

// DetectRollback reports whether the replica has lost writes relative to the watermark. If not, the
// watermark can be discarded.
//
// A log may legitimately shrink in a new epoch, because followers discard writes that the new
// leader lacks. But a detected rollback stays flagged until the log catches up, because a replica
// can learn a new epoch without receiving its writes.
func (w *Watermark) DetectRollback(now Progress) bool {
	unreported := now.Log == LogPosition{} && !now.ReportsLog && (now.HasRows || !w.reached.HasRows)
	switch {
	case unreported, now.Log.Compare(w.reached.Log) >= 0:
		w.rolledBack = false
	case now.Epoch <= w.reached.Epoch:
		w.rolledBack = true
	case now.Leads && w.reached.Leads:
		w.rolledBack = false // it was elected again
	}
	return w.rolledBack
}
