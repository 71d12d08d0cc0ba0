package shared_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
)

func TestStoresKeepTheContract(t *testing.T) {
	folder, err := shared.OpenFolder(filepath.Join(t.TempDir(), "new", "store"))
	if err != nil {
		t.Fatal(err)
	}
	for name, store := range map[string]shared.Store{
		"folder": folder, "memory": &storetest.Memory{PageSize: 2}, "retries": shared.WithRetries(&storetest.Memory{}),
	} {
		t.Run(name, func(t *testing.T) { storetest.CheckContract(t, store) })
	}
}

func TestFolderStoreRefusesKeysOutsideOfIt(t *testing.T) {
	store, err := shared.OpenFolder(filepath.Join(t.TempDir(), "store"))
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"", "../a", "a/../../b", ".tmp/a", "a//b"} {
		if store.Create(t.Context(), key, nil) == nil {
			t.Errorf("created %q", key)
		}
	}
}

func TestMissingFolderIsNotAnEmptyStore(t *testing.T) {
	dir := t.TempDir()
	store, err := shared.OpenFolder(dir)
	if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}
	_, getErr := store.Get(t.Context(), "a/b")
	_, listErr := store.List(t.Context(), "a/", "")
	for _, err := range []error{getErr, listErr, store.Create(t.Context(), "a/b", nil), store.Delete(t.Context(), []string{"a/b"})} {
		if !errors.Is(err, os.ErrNotExist) || errors.Is(err, shared.ErrNotFound) {
			t.Errorf("got %v, want the error of the missing folder", err)
		}
	}
}

func TestStoreTimeoutsDouble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limits []time.Duration
		slow := storetest.Intercept(&storetest.Memory{}, func(ctx context.Context, call storetest.Call) error {
			deadline, _ := ctx.Deadline()
			limits = append(limits, time.Until(deadline)/time.Second)
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(10 * time.Second):
				return call.Do()
			}
		})
		err := shared.WithRetries(slow).Create(t.Context(), "a", nil)
		if want := []time.Duration{2, 4, 8, 16}; err != nil || !slices.Equal(limits, want) {
			t.Errorf("got %v after limits of %d seconds, want %d", err, limits, want)
		}
	})
}

func TestStoreRetriesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		denied := errors.New("denied")
		for failure, want := range map[error]int{denied: 8, shared.ErrNotFound: 1, shared.ErrExists: 1} {
			calls := 0
			store := shared.WithRetries(storetest.Intercept(nil, func(context.Context, storetest.Call) error { calls++; return failure }))
			if _, err := store.Get(t.Context(), "a"); !errors.Is(err, failure) || calls != want {
				t.Errorf("got %v after %d calls, want %v after %d", err, calls, failure, want)
			}
		}
		var gate storetest.Gate
		gate.Hold(func(storetest.Call) bool { return true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := shared.WithRetries(storetest.Intercept(nil, gate.Intercept)).Create(ctx, "a", nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a call that hangs returned %v", err)
		}
	})
}
