package logstore

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/metasrv/metasrv/raftfsm/boltfile"
)

func openUnsyncedBolt(t *testing.T, path string) *boltDB {
	t.Helper()
	b, err := openBoltDB(path)
	if err != nil {
		t.Fatal(err)
	}
	b.db.NoSync = true
	return b
}

func TestLargeEntriesAreWrittenOnce(t *testing.T) {
	b := openUnsyncedBolt(t, filepath.Join(t.TempDir(), BoltName))
	defer func() { _ = b.Close() }()
	const entries = 100
	page := b.db.Info().PageSize
	data := make([]byte, 16*page-entryOverheadBytes-100)
	for i := range uint64(entries) {
		if err := b.StoreLog(&raft.Log{Index: i + 1, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	stats := b.db.Stats()
	if pages := stats.TxStats.GetPageCount() / entries; pages > 20 {
		t.Errorf("an append of 16 pages writes %d pages", pages)
	}
	err := b.view(logsBucket, func(logs *bbolt.Bucket) error {
		if pages := logs.Stats().LeafAlloc / page / entries; pages > 16 {
			t.Errorf("an entry of 16 pages occupies %d pages", pages)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Earlier releases use raft-boltdb, so both implementations take turns on one file.
func TestBoltFileIsCompatibleWithRaftBoltDB(t *testing.T) {
	path, random := filepath.Join(t.TempDir(), BoltName), rand.New(rand.NewPCG(1, 2))
	m := &boltModel{next: 1}
	for turn := range uint64(40) {
		var db DB
		var err error
		if turn%2 == 0 {
			db = openUnsyncedBolt(t, path)
		} else if db, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltfile.Options(), NoSync: true}); err != nil {
			t.Fatal(err)
		}
		if term, err := db.GetUint64(KeyCurrentTerm); term != turn || errors.Is(err, raftboltdb.ErrKeyNotFound) != (turn == 0) {
			t.Fatalf("turn %d: term %d, %v", turn, term, err)
		}
		m.check(t, db)
		for range 12 {
			if err := m.change(db, random); err != nil {
				t.Fatal(err)
			}
			m.check(t, db)
		}
		if err := errors.Join(db.SetUint64(KeyCurrentTerm, turn+1), db.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// boltModel holds the entries that a log must have.
type boltModel struct {
	entries []*raft.Log
	next    uint64
}

// change appends entries, or deletes a prefix or a suffix, in both m and db.
func (m *boltModel) change(db DB, random *rand.Rand) error {
	if all := m.entries; len(all) > 0 && random.IntN(4) == 0 {
		i := random.IntN(len(all))
		if random.IntN(2) == 0 {
			m.entries = all[i+1:]
			return db.DeleteRange(all[0].Index, all[i].Index)
		}
		m.entries, m.next = all[:i], all[i].Index
		return db.DeleteRange(all[i].Index, all[len(all)-1].Index)
	}
	had := len(m.entries)
	for range 1 + random.IntN(3) {
		size := []int{1, 700, minPaddedBytes, 70_000}[random.IntN(4)]
		m.entries = append(m.entries, &raft.Log{
			Index: m.next, Term: random.Uint64(), Data: bytes.Repeat([]byte{byte(m.next)}, size), Extensions: []byte{1}, AppendedAt: time.Unix(1e9, 5).UTC(),
		})
		m.next++
	}
	return db.StoreLogs(m.entries[had:])
}

func (m *boltModel) check(t *testing.T, db DB) {
	t.Helper()
	var first, last uint64
	if len(m.entries) > 0 {
		first, last = m.entries[0].Index, m.next-1
	}
	if got, err := db.FirstIndex(); got != first || err != nil {
		t.Fatalf("%T: first index %d, %v; want %d", db, got, err, first)
	}
	if got, err := db.LastIndex(); got != last || err != nil {
		t.Fatalf("%T: last index %d, %v; want %d", db, got, err, last)
	}
	for _, want := range m.entries {
		got := &raft.Log{}
		if err := db.GetLog(want.Index, got); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%T: entry %d differs: %v", db, want.Index, err)
		}
	}
	if err := db.GetLog(m.next, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
		t.Fatalf("%T: entry after the last: %v", db, err)
	}
}
