package shared_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
)

var errSlowDown = errors.New("slow down")

// throttlingStore has no conditions, and refuses a second write of a key within a second.
type throttlingStore struct {
	storetest.Memory
	mu      sync.Mutex
	written map[string]time.Time
}

func (s *throttlingStore) Create(ctx context.Context, key string, data []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.written[key]) < time.Second {
		return errSlowDown
	}
	s.written[key] = time.Now()
	return errors.Join(s.Delete(ctx, []string{key}), s.Memory.Create(ctx, key, data))
}

// editedStore changes the results of its reads and listings.
type editedStore struct {
	storetest.Memory
	get  func(key string, data []byte, err error) ([]byte, error)
	list func(page []shared.Object) []shared.Object
	// ignoresAfter makes each listing begin at its prefix.
	ignoresAfter bool
}

func (s *editedStore) Get(ctx context.Context, key string) ([]byte, error) {
	data, err := s.Memory.Get(ctx, key)
	if s.get == nil || !strings.HasPrefix(key, "probes/") {
		return data, err
	}
	return s.get(key, data, err)
}

func (s *editedStore) List(ctx context.Context, prefix, after string) ([]shared.Object, error) {
	if s.ignoresAfter {
		after = ""
	}
	page, err := s.Memory.List(ctx, prefix, after)
	if s.list == nil || len(page) == 0 || prefix == "" {
		return page, err
	}
	return s.list(page), err
}

// brokenStores returns stores that win each race correctly, by a part of the reason for their
// refusal.
func brokenStores() map[string]shared.Store {
	var missed sync.Map
	return map[string]shared.Store{
		"a second creation of an object has succeeded": &throttlingStore{written: map[string]time.Time{}},
		"a read of a missing object has succeeded":     &editedStore{get: func(_ string, data []byte, _ error) ([]byte, error) { return data, nil }},
		"a read has missed an object": &editedStore{get: func(key string, data []byte, err error) ([]byte, error) {
			if _, ok := missed.Load(key); ok || err != nil {
				missed.Store(key, true)
				return nil, shared.ErrNotFound
			}
			return data, nil
		}},
		"a read has not returned the content": &editedStore{get: func(key string, data []byte, err error) ([]byte, error) {
			if strings.Count(key, "/") > 1 { // not in a race
				data = nil
			}
			return data, err
		}},
		"a listing has missed an object": &editedStore{list: func([]shared.Object) []shared.Object { return nil }},
		"a listing is not sorted": &editedStore{list: func(page []shared.Object) []shared.Object {
			slices.Reverse(page)
			return page
		}},
		"a listing has a wrong size": &editedStore{list: func(page []shared.Object) []shared.Object {
			page[0].Size = 0
			return page
		}},
		"or its start": &editedStore{PageSize: 2, ignoresAfter: true},
	}
}

func addTable(t *testing.T, store shared.Store) {
	t.Helper()
	must(t, store.Create(t.Context(), "5/catalog/00000000000000001024/00000000000000000001", nil))
}

func TestBrokenStoreWithoutTablesIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for reason, store := range brokenStores() {
			if _, err := join(t, shared.Config{Store: store}); !errors.Is(err, shared.ErrUnsafeStore) || !strings.Contains(err.Error(), reason) {
				t.Errorf("got %v, want %q", err, reason)
			}
		}
	})
}

func TestBrokenStoreWithTablesIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for reason, store := range brokenStores() {
			addTable(t, store)
			expectText(t, firstReport(t, store).GetSharedStoreUnsafe(), reason)
		}
	})
}

func TestIncompleteTestStopsOnlyAStoreWithoutTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := storetest.Intercept(&storetest.Memory{}, func(_ context.Context, call storetest.Call) error {
			if err := call.Do(); !errors.Is(err, shared.ErrExists) {
				return err
			}
			return errSlowDown
		})
		if _, err := join(t, shared.Config{Store: store}); !errors.Is(err, errSlowDown) || errors.Is(err, shared.ErrUnsafeStore) {
			t.Errorf("without tables: %v", err)
		}
		addTable(t, store)
		expectText(t, firstReport(t, store).GetSharedStoreUnsafe(), "")
	})
}

func TestTransientErrorsMakeNoStoreUnsafe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		random := rand.New(rand.NewPCG(1, 0))
		var late sync.WaitGroup
		defer late.Wait()
		for range 30 {
			cfg := shared.Config{Store: storetest.Intercept(&storetest.Memory{PageSize: 2}, func(_ context.Context, call storetest.Call) error {
				mu.Lock()
				fault := random.IntN(8)
				delay := time.Duration(random.IntN(5000)) * time.Millisecond
				mu.Unlock()
				switch fault {
				case 0: // the request is refused
				case 1: // the response is lost
					_ = call.Do()
				case 2: // the request arrives late
					late.Go(func() {
						time.Sleep(delay)
						_ = call.Do()
					})
				default:
					return call.Do()
				}
				return errSlowDown
			})}
			cfg.Startup.AutoID = true
			_, err := join(t, cfg)
			must(t, err)
		}
	})
}

func TestDamagedResponsesMakeNoStoreUnsafe(t *testing.T) {
	var damaged sync.Map
	store := &editedStore{get: func(key string, data []byte, err error) ([]byte, error) {
		if len(data) == 0 {
			return data, err
		}
		if _, again := damaged.LoadOrStore(strings.Count(key, "/"), true); !again { // once in a race, and once after it
			data[0] ^= 1
		}
		return data, err
	}}
	synctest.Test(t, func(t *testing.T) {
		_, err := join(t, shared.Config{Store: store})
		must(t, err)
	})
}

// On SeaweedFS, the concurrent creations of one key take turns, with growing pauses.
func TestStartOnAStoreThatDelaysRacers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		running := map[string]time.Duration{}
		add := func(key string, n time.Duration) time.Duration {
			mu.Lock()
			defer mu.Unlock()
			running[key] += n
			return running[key]
		}
		store := storetest.Intercept(&storetest.Memory{}, func(ctx context.Context, call storetest.Call) error {
			ahead := add(call.Key, 1) - 1
			defer add(call.Key, -1)
			time.Sleep(time.Millisecond + ahead*(ahead+3)*time.Second/2)
			return errors.Join(ctx.Err(), call.Do())
		})
		began := time.Now()
		_, err := join(t, shared.Config{Store: store})
		if err != nil || time.Since(began) > 6*time.Second {
			t.Errorf("got %v after %s", err, time.Since(began))
		}
	})
}
