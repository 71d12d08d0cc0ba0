package logstore

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
)

// walModel is the content of a log.
type walModel struct {
	entries []raft.Log
	term    uint64
}

func (m walModel) last() uint64 {
	if len(m.entries) == 0 {
		return 0
	}
	return m.entries[len(m.entries)-1].Index
}

func modelOf(log *Store) (m walModel, err error) {
	first, err := log.FirstIndex()
	if err != nil {
		return m, err
	}
	last, err := log.LastIndex()
	if err != nil {
		return m, err
	}
	for i := first; i > 0 && i <= last; i++ {
		var entry raft.Log
		if err := log.GetLog(i, &entry); err != nil {
			return m, err
		}
		m.entries = append(m.entries, raft.Log{Index: entry.Index, Term: entry.Term, Data: entry.Data})
	}
	m.term, err = log.GetUint64(KeyCurrentTerm)
	return m, err
}

func (m walModel) equal(other walModel) bool {
	return m.term == other.term && slices.EqualFunc(m.entries, other.entries, func(a, b raft.Log) bool {
		return a.Index == b.Index && a.Term == b.Term && bytes.Equal(a.Data, b.Data)
	})
}

// change returns a random change to the log, and the model after it.
func (m walModel) change(random *rand.Rand, log *Store) (after walModel, do func() error) {
	after = walModel{slices.Clone(m.entries), m.term}
	switch n := len(m.entries); random.IntN(12) {
	case 0:
		after.term++
		return after, func() error { return log.SetUint64(KeyCurrentTerm, after.term) }
	case 1:
		return after, func() error { log.PersistLastIndex(); return nil }
	case 2, 3: // at the end; sometimes everything
		if n == 0 {
			return after, func() error { return nil }
		}
		keep := max(0, n-1-random.IntN(12))
		after.entries = after.entries[:keep]
		return after, func() error { return log.db.DeleteRange(m.entries[keep].Index, m.last()) }
	case 4: // at the front
		if n < 2 {
			return after, func() error { return nil }
		}
		drop := 1 + random.IntN(n-1)
		after.entries = after.entries[drop:]
		return after, func() error { return log.db.DeleteRange(m.entries[0].Index, m.entries[drop-1].Index) }
	}
	next := m.last() + 1
	if next == 1 {
		next += random.Uint64N(100)
	}
	var batch []*raft.Log
	for i := range 1 + random.Uint64N(4) {
		data := make([]byte, random.IntN(1500))
		for j := range data {
			data[j] = byte(random.Uint32N(4)) // zeros, and the bytes that begin a frame
		}
		entry := raft.Log{Index: next + i, Term: after.term, Data: data}
		after.entries = append(after.entries, entry)
		batch = append(batch, &entry)
	}
	return after, func() error { return log.StoreLogs(batch) }
}

// The power fails again and again, also while the log is opened. The log always has exactly what
// was stored before.
func TestWALSurvivesPowerCuts(t *testing.T) {
	random := disktest.NewRand(t)
	for range disktest.RoundCount(25) {
		possible := []walModel{{}}
		dir := filepath.Join(disktest.MemoryDir(t), "wal")
		for range 8 {
			cut, now := cutWAL(t, random, dir, possible)
			if t.Failed() {
				return
			}
			dir = filepath.Join(disktest.MemoryDir(t), "wal")
			cut.Write(t, dir, random)
			possible = now
		}
	}
}

// cutWAL opens a log, whose content must be one of possible, and changes it until the power fails.
// It returns what is left on the disk, and the possible contents.
func cutWAL(t *testing.T, random *rand.Rand, dir string, possible []walModel) (taken disktest.WALCrashState, then []walModel) {
	t.Helper()
	var mu sync.Mutex
	calls, at := 0, 1+random.IntN(60)
	disk := disktest.NewWALDisk(t, dir, func(cut disktest.WALCrashState) {
		mu.Lock()
		defer mu.Unlock()
		if calls++; calls <= at {
			taken, then = cut, possible
		}
	})
	log, err := openWAL(dir, watchedWAL(disk), func(err error) { t.Error(err) })
	if err != nil {
		t.Fatalf("after a power cut: %v", err)
	}
	defer func() { _ = log.Close() }()
	m, err := modelOf(log)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(possible, m.equal) {
		t.Fatalf("after a power cut the log has %d entries up to %d and term %d; it had %s", len(m.entries), m.last(), m.term, describeModels(possible))
	}
	possibly := func(models ...walModel) bool {
		mu.Lock()
		defer mu.Unlock()
		possible = models
		return calls < at
	}
	for possibly(m) {
		after, do := m.change(random, log)
		possibly(m, after)
		if err := do(); err != nil {
			t.Fatal(err)
		}
		m = after
	}
	return taken, then
}

func describeModels(models []walModel) string {
	var b bytes.Buffer
	for _, m := range models {
		fmt.Fprintf(&b, "%d entries up to %d and term %d; ", len(m.entries), m.last(), m.term)
	}
	return b.String()
}
