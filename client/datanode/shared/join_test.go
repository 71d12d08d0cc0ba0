package shared_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// join returns the store id of a new Node.
func join(t *testing.T, cfg shared.Config) (uint64, error) {
	cfg.ID, cfg.Addr, cfg.Metasrv, cfg.Logger = 1, "10.0.0.1:1", clientConfig(new(memnet.Net).Host("10.0.0.1")), testLogger(t)
	n, err := shared.NewNode(t.Context(), cfg, &engine{})
	if err != nil {
		return 0, err
	}
	return n.StoreID(), n.Close()
}

func TestNodesOfAStoreAgreeOnItsID(t *testing.T) {
	store, ids := &storetest.Memory{}, make([]uint64, 4)
	var nodes sync.WaitGroup
	for i := range ids {
		nodes.Go(func() { ids[i], _ = join(t, shared.Config{Store: store}) })
	}
	nodes.Wait()
	other, err := join(t, shared.Config{Store: &storetest.Memory{}})
	if must(t, err); ids[0] == 0 || ids[0] == other || len(slices.Compact(ids)) != 1 || !slices.Equal(store.Keys(""), []string{"store-id"}) {
		t.Errorf("the ids are %v and %d, and the keys %q", ids, other, store.Keys(""))
	}
}

func TestCopyOfAStoreIsRefusedUntilItIsConfirmed(t *testing.T) {
	original, copied, link := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "link")
	joinFolder := func(dir string) (uint64, error) {
		store, err := shared.OpenFolder(dir)
		must(t, err)
		return join(t, shared.Config{Store: shared.WithRetries(store)})
	}
	id, err := joinFolder(original)
	must(t, errors.Join(err, os.CopyFS(copied, os.DirFS(original)), os.Symlink(original, link)))
	if _, err := joinFolder(copied); !errors.Is(err, shared.ErrCopiedStore) || !strings.Contains(err.Error(), "/store-location") {
		t.Errorf("the copy: %v", err)
	}
	must(t, os.Remove(filepath.Join(copied, "store-location")))
	for _, dir := range []string{copied, original, link} {
		if got, err := joinFolder(dir); got != id {
			t.Errorf("%s has the id %d (%v), want %d", dir, got, err, id)
		}
	}
}

// unsafeStore replaces an existing object, and returns what result says.
type unsafeStore struct {
	storetest.Memory
	result func(existed error) error
}

func (s *unsafeStore) Create(ctx context.Context, key string, data []byte) error {
	_, missing := s.Get(ctx, key)
	time.Sleep(time.Millisecond)
	_ = s.Delete(ctx, []string{key})
	if _ = s.Memory.Create(ctx, key, data); missing != nil {
		return nil
	}
	return s.result(shared.ErrExists)
}

// overwritingStore has one winner, but keeps the content of a loser.
type overwritingStore struct {
	storetest.Memory
	mu sync.Mutex
}

func (s *overwritingStore) Create(ctx context.Context, key string, data []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.Memory.Create(ctx, key, data)
	return errors.Join(err, s.Delete(ctx, []string{key}), s.Memory.Create(ctx, key, data))
}

func TestUnsafeStoresAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, store := range map[string]shared.Store{
			"no condition": &unsafeStore{result: func(error) error { return nil }},
			"not atomic":   &unsafeStore{result: func(existed error) error { return existed }},
			"overwrites":   &overwritingStore{},
		} {
			if _, err := join(t, shared.Config{Store: store}); !errors.Is(err, shared.ErrUnsafeStore) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestOnlyAnUnattendedNodeWaitsForItsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		cfg := shared.Config{Store: storetest.Intercept(&storetest.Memory{}, func(ctx context.Context, call storetest.Call) error {
			if time.Since(began) < time.Minute {
				return errors.New("connection refused")
			}
			select { // all calls together outlast the first timeout
			case <-time.After(3 * time.Second):
				return call.Do()
			case <-ctx.Done():
				return ctx.Err()
			}
		})}
		_, err := join(t, cfg)
		expectText(t, err.Error(), "connection refused")
		cfg.Startup.AutoID = true
		_, err = join(t, cfg)
		must(t, err)
	})
}

func TestInvalidConfigurations(t *testing.T) {
	for _, cfg := range []shared.Config{{}, {Store: &storetest.Memory{}, Service: "s"}, {Store: &storetest.Memory{}, Shards: 1}} {
		if _, err := join(t, cfg); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

func TestHealthReportsNameAStoreThatFails(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		expectHealth := func(want string) {
			t.Helper()
			time.Sleep(12 * time.Second)
			var got string
			s.locked(func() { got = s.health.GetSharedStoreError() })
			expectText(t, got, want)
		}
		expectHealth("")
		s.gate.Hold(func(call storetest.Call) bool { return call.Op == storetest.Create })
		expectHealth("deadline exceeded")
		s.gate.Release()
		expectHealth("")
		must(t, s.store.Delete(t.Context(), []string{"store-id"}))
		expectHealth("read store-id")
		must(t, s.store.Create(t.Context(), "store-id", []byte("7\n")))
		expectHealth("has the id 7")
	})
}
