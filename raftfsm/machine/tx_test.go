package machine

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
)

// If a command writes a key several times, there is one change: from the value before the first
// write to the last value.
func TestWritesOfAKeyAreJoined(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		var writes, want []writeRecord
		n := rapid.IntRange(0, 3*maxReusedUndoLogLen).Draw(t, "writes")
		for i := range n {
			w := writeRecord{
				key:  fmt.Sprint(rapid.IntRange(0, n).Draw(t, "key")),
				prev: fmt.Append(nil, "before ", i), value: fmt.Append(nil, "after ", i),
				existed: rapid.Bool().Draw(t, "existed"), exists: rapid.Bool().Draw(t, "exists"),
			}
			writes = append(writes, w)
			again := false
			for j := range want {
				if want[j].key == w.key {
					want[j].value, want[j].exists, again = w.value, w.exists, true
				}
			}
			if !again {
				want = append(want, w)
			}
		}
		if diff := cmp.Diff(want, mergeWrites(writes), cmp.AllowUnexported(writeRecord{})); diff != "" {
			t.Fatal(diff)
		}
	})
}

// A write directly after a read of the same key uses the place that was read. A delete or another
// write in between may make the place invalid.
func TestWritesBetweenReadAndWriteAreSeen(t *testing.T) {
	m := New()
	m.tx.begin(m)
	key := func(i int) string { return fmt.Sprintf("k%03d", i) }
	const keys = 200
	for i := range keys {
		m.tx.Put(key(i), nil)
	}
	last := key(keys - 1)
	for i := range keys - 1 {
		m.tx.Get(last)
		m.tx.Delete(key(i))
		m.tx.Put(last, []byte(key(i)))
		if got, _ := m.Get(last); string(got) != key(i) {
			t.Fatalf("%s is %q behind a deletion, want %q", last, got, key(i))
		}
	}
	for i := range keys {
		m.tx.Get(last)
		m.tx.Put(key(i), nil)
		m.tx.Put(last, []byte(key(i)))
		if got, _ := m.Get(last); string(got) != key(i) {
			t.Fatalf("%s is %q behind an insertion, want %q", last, got, key(i))
		}
	}
}
