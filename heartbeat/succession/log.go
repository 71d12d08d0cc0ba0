package succession

import "cmp"

// Log is the end of a replica's log: the epoch and the number of its last write. It is zero if the
// log is empty, or if the node doesn't report it.
//
// A leader has all acknowledged writes before it adds one. So a log that ends no earlier than the
// log of a complete replica is complete, too.
type Log struct{ Epoch, Sequence uint64 }

// Compare returns -1, 0 or 1 if l ends before, at or after o.
func (l Log) Compare(o Log) int {
	return cmp.Or(cmp.Compare(l.Epoch, o.Epoch), cmp.Compare(l.Sequence, o.Sequence))
}

// Progress is what a node reports about the data of a replica.
type Progress struct {
	// Epoch is the latest epoch that the replica knows. Leads is true if it leads in this epoch.
	Epoch uint64
	Leads bool
	Log   Log
	// HasRows distinguishes a node that doesn't report its log from an empty replica.
	HasRows bool
}

// Watermark is the progress of a replica under an earlier process of its node. A process that
// reports less runs on an older copy of the disk, so the replica lacks acknowledged writes.
type Watermark struct {
	reached Progress
	setBack bool
}

// Raise records the last report of a process that has ended.
func (w *Watermark) Raise(last Progress) {
	if last.Log.Compare(w.reached.Log) >= 0 || last.Epoch > w.reached.Epoch && !w.setBack {
		*w = Watermark{reached: last}
	}
}

// SetBack reports whether a replica has lost writes. If not, the watermark has no further use.
//
// A follower may discard writes that the leader of a later epoch doesn't have. So a log may shrink
// with a new epoch. But a replica that was set back stays so until its log has grown again, because
// it learns new epochs without their writes.
func (w *Watermark) SetBack(now Progress) bool {
	unreported := now.Log == Log{} && (now.HasRows || !w.reached.HasRows)
	switch {
	case unreported, now.Log.Compare(w.reached.Log) >= 0:
		w.setBack = false
	case now.Epoch <= w.reached.Epoch:
		w.setBack = true
	case now.Leads && w.reached.Leads:
		w.setBack = false // it was elected again
	}
	return w.setBack
}
