package storetest

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

// CheckContract tests an empty store against the documentation of shared.Store.
func CheckContract(t *testing.T, store shared.Store) {
	t.Helper()
	ctx := t.Context()
	expectList := func(prefix, after string, want ...string) {
		t.Helper()
		var objects []shared.Object
		for _, key := range want {
			objects = append(objects, shared.Object{Key: key, Size: int64(len(key))})
		}
		got, err := shared.ListAll(ctx, store, prefix, after)
		if err != nil || !slices.EqualFunc(got, objects, func(a, b shared.Object) bool { return a.Key == b.Key && a.Size == b.Size }) {
			t.Errorf("prefix %q after %q has %v, %v; want %v", prefix, after, got, err, objects)
		}
	}
	expectList("", "")
	keys := []string{"1/log-x", "1/log/1", "1/log/2", "10/log/1", "id"}
	for _, key := range slices.Backward(keys) {
		if err := store.Create(ctx, key, []byte(key)); err != nil {
			t.Fatal(err)
		}
	}
	if err := store.Create(ctx, "id", []byte("other")); !errors.Is(err, shared.ErrExists) {
		t.Errorf("a second creation returned %v", err)
	}
	if data, err := store.Get(ctx, "id"); err != nil || string(data) != "id" {
		t.Errorf("read %q, %v", data, err)
	}
	expectList("", "", keys...)
	expectList("1", "", keys[:4]...)
	expectList("1/", "", keys[:3]...)
	expectList("1/log/", "1/log/1", "1/log/2")
	expectList("2/log/", "")
	if err := errors.Join(store.Delete(ctx, []string{"1/log/1", "2/missing", "id"}), store.Delete(ctx, nil)); err != nil {
		t.Error(err)
	}
	if _, err := store.Get(ctx, "id"); !errors.Is(err, shared.ErrNotFound) {
		t.Errorf("reading a deleted object returned %v", err)
	}
	expectList("1/log/", "", "1/log/2")
	if err := store.Create(ctx, "id", nil); err != nil {
		t.Errorf("creating an empty object under a deleted key: %v", err)
	}

	var winners atomic.Int32
	var racers sync.WaitGroup
	for i := range 8 {
		racers.Go(func() {
			if err := store.Create(ctx, "race/key", fmt.Append(nil, i)); err == nil {
				winners.Add(1)
			} else if !errors.Is(err, shared.ErrExists) {
				t.Error(err)
			}
		})
	}
	racers.Wait()
	if winners.Load() != 1 {
		t.Errorf("%d concurrent creations succeeded", winners.Load())
	}
}
