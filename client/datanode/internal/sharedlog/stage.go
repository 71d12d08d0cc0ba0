package sharedlog

import (
	"slices"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// Stage durably writes entries after the end of the log, but doesn't add them. An Append of the
// same entries then needs no write. Any other write replaces them, and otherwise the next Open
// adds them. Stage doesn't wait for room, and does nothing for entries that need several records.
func (l *Log) Stage(entries []*datanodepb.Entry) error {
	previous := l.End()
	records := splitIntoRecords(l.id, previous, entries)
	if len(entries) == 0 || len(records) > 1 {
		return nil
	}
	if err := checkEntries(previous.Seq, entries); err != nil {
		return err
	}
	return l.write(records, writeOptions{stage: true, onWrite: func() {
		l.s.mu.Lock()
		defer l.s.mu.Unlock()
		l.staged = &record{} // a failed write may have reached the disk
	}})
}

// HasStaged reports whether the disk may have staged entries.
func (l *Log) HasStaged() bool {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return l.staged != nil
}

// Unstage durably removes the entries of Stage, unless they have been added or replaced.
func (l *Log) Unstage() error {
	if !l.HasStaged() {
		return nil
	}
	return l.Reset(l.End())
}

// addStaged adds the staged record to the log if it has the given entries, whose checksums are
// verified. It reports whether it has done so.
func (l *Log) addStaged(previous datanode.Position, entries []*datanodepb.Entry) bool {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	r := l.staged
	// An older segment may be about to be deleted, because a staged record doesn't count as in use.
	if r == nil || r.at.segment != l.s.newest || l.removed || l.s.closed {
		return false
	}
	// A start would not miss a damaged record that a manifest has passed without naming it.
	if r.index < l.s.manifestIndex {
		return false
	}
	if r.previous != previous || previous != l.End() || !slices.EqualFunc(r.entries, entries, haveSameChecksum) {
		return false
	}
	l.add(r)
	l.s.changed = true
	return true
}

func haveSameChecksum(a, b *datanodepb.Entry) bool { return a.GetChecksum() == b.GetChecksum() }
