package lock

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// oneKey is a state with one key.
type oneKey struct {
	state.View
	value []byte
}

func (v oneKey) Get(string) ([]byte, bool) { return v.value, v.value != nil }

// The encoding of a queue must equal the encoding of its message. Otherwise members with different
// versions would have different states.
func TestLineIsStoredAsItsMessage(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		record := &storagepb.ClaimsRecord{}
		for range rapid.IntRange(0, 5).Draw(t, "claims") {
			record.Claims = append(record.Claims, &storagepb.ClaimRecord{
				Holder: rapid.Uint64().Draw(t, "holder"), Value: rapid.SliceOf(rapid.Byte()).Draw(t, "value"),
				ClaimedAtMs: rapid.Uint64().Draw(t, "at"), FencingToken: rapid.Uint64().Draw(t, "token"),
			})
		}
		stored := state.Encode(record)
		l, err := readQueue(oneKey{value: stored}, "lock/x")
		if err != nil || len(l) != len(record.Claims) || !bytes.Equal(l.encode(), stored) {
			t.Fatalf("%d claims, %v; stored anew as %x, want %x", len(l), err, l.encode(), stored)
		}
		for i, c := range record.Claims {
			if l.holderAt(i) != c.Holder {
				t.Errorf("claim %d is that of holder %d, want %d", i, l.holderAt(i), c.Holder)
			}
		}
	})
}

// FuzzLine reads arbitrary bytes as claims.
func FuzzLine(f *testing.F) {
	f.Add(state.Encode(&storagepb.ClaimsRecord{Claims: []*storagepb.ClaimRecord{{Holder: 1}, {Holder: 2, Value: []byte("v")}}}))
	f.Fuzz(func(_ *testing.T, value []byte) {
		if l, err := readQueue(oneKey{value: value}, "lock/x"); err == nil {
			l.indexOfHolder(7)
		}
	})
}
