package machine

import (
	"iter"
	"slices"

	"github.com/metasrv/metasrv/raftfsm/machine/tree"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// tx is the transaction of one command. It writes directly to the tree and keeps an undo log.
type tx struct {
	tree     *tree.Map
	revision uint64
	now      state.LeaderTime
	version  uint32
	// sizeBefore is the size of the state before the command.
	sizeBefore uint64
	// writes is the undo log, oldest write first.
	writes []writeRecord
	// lastRead caches the tree location from the last Get, so that a Put of the same key skips the
	// search. Any write clears it.
	lastRead tree.Place
}

// writeRecord records a key's value before and after one write. existed and exists distinguish an
// empty value from a missing key.
type writeRecord struct {
	key             string
	prev, value     []byte
	existed, exists bool
}

// maxReusedUndoLogLen is the largest tx.writes buffer that is reused between commands. It is also
// the size above which mergeWrites switches from a linear search to a map.
const maxReusedUndoLogLen = 16

// begin resets t for the next command, reusing the writes buffer.
func (t *tx) begin(m *Machine) {
	writes := t.writes[:0]
	if cap(writes) > maxReusedUndoLogLen {
		writes = nil
	}
	clear(writes[:cap(writes)])
	*t = tx{tree: m.tree, revision: m.pos.Revision, now: m.pos.Now, version: m.pos.Version, sizeBefore: m.size, writes: writes}
}

func (t *tx) Get(key string) ([]byte, bool) {
	t.lastRead = t.tree.Find(key)
	return t.lastRead.Value()
}

// Ascend iterates over a copy of the tree, so that the applier can write during the iteration.
func (t *tx) Ascend(from, to string) iter.Seq2[string, []byte] {
	return ascend(t.tree.Copy(), from, to)
}

func (t *tx) Revision() uint64       { return t.revision }
func (t *tx) ClusterVersion() uint32 { return t.version }
func (t *tx) Now() state.LeaderTime  { return t.now }

func (t *tx) Put(key string, value []byte) {
	own, prev, existed := t.tree.Replace(t.lastRead, key, value)
	if existed {
		key = own // reuse the stored string, so that the feed retains no duplicate
	} else {
		prev, existed = t.tree.Set(key, value)
	}
	t.lastRead = tree.Place{}
	t.writes = append(t.writes, writeRecord{key: key, prev: prev, value: value, existed: existed, exists: true})
}

func (t *tx) Delete(key string) {
	t.lastRead = tree.Place{}
	if prev, existed := t.tree.Delete(key); existed {
		t.writes = append(t.writes, writeRecord{key: key, prev: prev, existed: true})
	}
}

func (t *tx) rollback() {
	for i := len(t.writes) - 1; i >= 0; i-- {
		if w := t.writes[i]; w.existed {
			t.tree.Set(w.key, w.prev)
		} else {
			t.tree.Delete(w.key)
		}
	}
	t.writes = nil
}

// mergeWrites collapses all writes to the same key into one, with the first old value and the last
// new value. It works in place.
func mergeWrites(writes []writeRecord) []writeRecord {
	merged := writes[:0]
	// find returns the index of a key in merged. It returns -1 for a new key, which is then
	// appended.
	find := func(key string) int {
		return slices.IndexFunc(merged, func(w writeRecord) bool { return w.key == key })
	}
	if len(writes) > maxReusedUndoLogLen {
		at := make(map[string]int, len(writes))
		find = func(key string) int {
			if i, again := at[key]; again {
				return i
			}
			at[key] = len(merged)
			return -1
		}
	}
	for _, w := range writes {
		if i := find(w.key); i >= 0 {
			merged[i].value, merged[i].exists = w.value, w.exists
			continue
		}
		merged = append(merged, w)
	}
	return merged
}

func (w *writeRecord) toChange() state.Change {
	c := state.Change{Key: w.key}
	if w.exists {
		c.Value = emptyIfNil(w.value)
	}
	if w.existed {
		c.Prev = emptyIfNil(w.prev)
	}
	return c
}

// emptyIfNil converts nil to an empty slice, because nil in a state.Change means that the key
// doesn't exist.
func emptyIfNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}
