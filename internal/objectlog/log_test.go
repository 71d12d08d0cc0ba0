package objectlog

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// filledLog returns a log with a checkpoint of several parts, and two batches after it.
func filledLog(t *testing.T, store shared.Store) *Log {
	t.Helper()
	st := &state{}
	must(t, Create(t.Context(), testConfig(store), st.write))
	l, err := Open(t.Context(), testConfig(store), 1, st.replay())
	must(t, err)
	st.batches = []string{strings.Repeat("a", 150)}
	must(t, l.Append(t.Context(), []byte(st.batches[0])))
	snapshot, err := l.Snapshot(st.write)
	must(t, err, l.Checkpoint(t.Context(), snapshot), l.Append(t.Context(), []byte("b")), l.Append(t.Context(), []byte("c")))
	return l
}

func TestDamageFailsTheOpening(t *testing.T) {
	// The objects in order: the manifest, the fence, two batches and two parts.
	for _, test := range []struct {
		object int
		lost   bool
		want   error
	}{
		{0, false, ErrDamaged}, {0, true, ErrNoCheckpoint},
		{1, false, nil},
		{2, false, ErrDamaged}, {2, true, ErrDamaged}, {3, false, ErrDamaged},
		{4, false, ErrDamaged}, {5, true, ErrDamaged},
	} {
		store := &storetest.Memory{}
		must(t, filledLog(t, store).Collect(t.Context()))
		key := store.Keys("")[test.object]
		if store.FlipBit(key, 8*headerBytes); test.lost {
			must(t, store.Delete(t.Context(), []string{key}))
		}
		if _, err := Open(t.Context(), testConfig(store), 2, new(state).replay()); !errors.Is(err, test.want) {
			t.Errorf("%s (lost: %t): got %v, want %v", key, test.lost, err, test.want)
		}
	}
}

func TestEpochOpensOnce(t *testing.T) {
	store := &storetest.Memory{}
	l := filledLog(t, store)
	if _, err := Open(t.Context(), testConfig(store), 1, new(state).replay()); !errors.Is(err, ErrFenced) {
		t.Errorf("a second opening returned %v", err)
	}
	if l.Append(t.Context(), nil) == nil {
		t.Error("an empty batch was appended")
	}
	must(t, l.Append(t.Context(), []byte("d")))
}

func TestManifestsAreDeletedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, gate := &storetest.Memory{}, &storetest.Gate{}
		l := filledLog(t, storetest.Intercept(store, gate.Intercept))
		before := store.Keys("")
		gate.Hold(func(c storetest.Call) bool {
			return c.Op == storetest.Delete && strings.Contains(c.Key, manifestFolder)
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := l.Collect(ctx); !errors.Is(err, context.DeadlineExceeded) || !slices.Equal(store.Keys(""), before) {
			t.Errorf("got %v, and %v is left of %v", err, store.Keys(""), before)
		}
	})
}

func TestAppendOutlastsAnyOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var downUntil time.Time
		l := filledLog(t, storetest.Intercept(&storetest.Memory{}, func(_ context.Context, c storetest.Call) error {
			if time.Now().Before(downUntil) {
				return errors.New("connection refused")
			}
			return c.Do()
		}))
		downUntil = time.Now().Add(time.Hour)
		must(t, l.Append(t.Context(), []byte("d")))
	})
}

func TestAppendFailsIfTheStoreRefusesOnlyItsObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refusal error
		l := filledLog(t, storetest.Intercept(&storetest.Memory{}, func(_ context.Context, c storetest.Call) error {
			if refusal != nil && strings.Contains(c.Key, logFolder) {
				return refusal
			}
			return c.Do()
		}))
		refusal = errors.New("entity too large")
		if err := l.Append(t.Context(), []byte("d")); !errors.Is(err, refusal) {
			t.Errorf("got %v", err)
		}
	})
}

func TestCheckpointsOfALargeStateAreRare(t *testing.T) {
	cfg := Config{Store: &storetest.Memory{}, Prefix: testPrefix}
	for epoch, test := range []struct{ stateBytes, batches int }{{0, 64}, {10 << 20, 160}} {
		write := func(w io.Writer) error { _, err := w.Write(make([]byte, test.stateBytes)); return err }
		must(t, Create(t.Context(), cfg, write))
		l, err := Open(t.Context(), cfg, uint64(epoch+1), new(state).replay())
		must(t, err)
		_, err = l.Snapshot(write)
		must(t, err)
		batches := 0
		for ; !l.CheckpointDue(); batches++ {
			must(t, l.Append(t.Context(), []byte("a")))
		}
		if batches != test.batches {
			t.Errorf("a state of %d bytes is due after %d batches, want %d", test.stateBytes, batches, test.batches)
		}
	}
}

func TestFormatIsStable(t *testing.T) {
	const want = "010000000000000002000000000000000361216c8c9b"
	if got := hex.EncodeToString(object{author: author{2, 3}, payload: []byte("a")}.encode(logName(4))); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestNodeLogFormatIsStable(t *testing.T) {
	flushed := object{author: author{2, 3}, payload: flush{nodeLog: 5, batches: [][]byte{[]byte("a"), []byte("bc")}}.encode(), isFlush: true}
	for _, test := range []struct {
		got  []byte
		want string
	}{
		{flushed.encode(logName(4)), "02000000000000000200000000000000030000000000000005016102626339c216c2"},
		{record{recordKey{"2/3/", 300}, 7, []byte("a")}.appendTo(nil), "04322f332fac02070161"},
	} {
		if got := hex.EncodeToString(test.got); got != test.want {
			t.Errorf("got %s, want %s", got, test.want)
		}
	}
}

func FuzzDecodePayloads(f *testing.F) {
	f.Add(flush{nodeLog: 5, batches: [][]byte{[]byte("a")}}.encode())
	f.Add(record{recordKey{"2/3/", 300}, 7, []byte("a")}.appendTo(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, err := decodeFlush(data); err != nil && !errors.Is(err, ErrDamaged) {
			t.Errorf("as a flush: %v", err)
		}
		if _, err := decodeSegment(data); err != nil && !errors.Is(err, ErrDamaged) {
			t.Errorf("as a segment: %v", err)
		}
	})
}

func FuzzDecode(f *testing.F) {
	f.Add(object{author: author{2, 3}, payload: []byte("a")}.encode(logName(4)))
	f.Fuzz(func(t *testing.T, data []byte) {
		o, err := decode(logName(4), data)
		if err != nil {
			return
		}
		if !slices.Equal(o.encode(logName(4)), data) {
			t.Errorf("%x decodes to %v", data, o)
		}
		if _, err := decode(logName(5), data); !errors.Is(err, ErrDamaged) {
			t.Errorf("at another position: %v", err)
		}
	})
}
