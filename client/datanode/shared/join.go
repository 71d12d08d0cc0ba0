package shared

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math"
	mathrand "math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
)

const (
	// markerKey is the object with the id of the store, as a decimal number.
	markerKey = "store-id"
	// locationKey is the object with the location at which the store was first used.
	locationKey = "store-location"
	// rehearsalMark is the content of locationKey in a copy for a rehearsal of a restore.
	rehearsalMark = "rehearsal"
	// probePrefix begins the keys of the objects that test the store.
	probePrefix = "probes/"
	// A starting node runs raceCount races, each of racerCount creations.
	raceCount, racerCount = 4, 8
	// joinTimeout limits the first of joinAttempts. It doubles whenever it expires.
	joinTimeout, joinAttempts = 10 * time.Second, 3
)

// ErrUnsafeStore means that a store lets two writers create the same object. Such a store can't
// fence an earlier owner of a region.
var ErrUnsafeStore = errors.New("the conditional writes of the shared store don't work")

// ErrCopiedStore means that a store was copied or moved from another location. Datanodes on the
// copy and on the original would each acknowledge writes that the other lacks.
var ErrCopiedStore = errors.New("the shared store is a copy")

// storeIdentity is what a node learns about its store at the start.
type storeIdentity struct {
	id uint64
	// rehearsal is true if the store has the rehearsalMark.
	rehearsal bool
}

// joinStore tests the conditional writes of a store, and returns its identity. With wait, it
// retries until ctx is done.
func joinStore(ctx context.Context, store Store, wait bool, logger *slog.Logger) (storeIdentity, error) {
	for attempt, timeout := 1, joinTimeout; ; attempt++ {
		limited, cancel := context.WithTimeout(ctx, timeout)
		identity, err := joinOnce(limited, store)
		if limited.Err() != nil {
			timeout *= 2
		}
		cancel()
		switch {
		case err == nil || errors.Is(err, ErrUnsafeStore) || errors.Is(err, ErrCopiedStore):
			return identity, err
		case attempt >= joinAttempts && !wait:
			return storeIdentity{}, fmt.Errorf("test the shared store: %w", err)
		case attempt >= joinAttempts:
			logger.Warn("node waits for its shared store", "error", err)
		}
		if !sleep.For(ctx, min(time.Duration(attempt*attempt)*100*time.Millisecond, 5*time.Second)) {
			return storeIdentity{}, ctx.Err()
		}
	}
}

func joinOnce(ctx context.Context, store Store) (identity storeIdentity, err error) {
	for range raceCount {
		if err := raceCreations(ctx, store); err != nil {
			return identity, err
		}
	}
	location, err := store.Get(ctx, locationKey)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return identity, err
	}
	identity.rehearsal = strings.TrimSpace(string(location)) == rehearsalMark
	if !identity.rehearsal {
		if err := checkLocation(ctx, store); err != nil {
			return identity, err
		}
	}
	identity.id, err = ensureStoreID(ctx, store)
	return identity, err
}

// ensureStoreID returns the id of a store, and creates it for a new store.
func ensureStoreID(ctx context.Context, store Store) (uint64, error) {
	id, err := readStoreID(ctx, store)
	if !errors.Is(err, ErrNotFound) {
		return id, err
	}
	// The id fits a signed integer, which more languages have.
	if err := store.Create(ctx, markerKey, fmt.Appendf(nil, "%d\n", 1+mathrand.Int64N(math.MaxInt64))); err != nil && !errors.Is(err, ErrExists) {
		return 0, err
	}
	return readStoreID(ctx, store)
}

// checkLocation returns ErrCopiedStore if a Locator is not where it was first used.
func checkLocation(ctx context.Context, store Store) error {
	here := locationOf(store)
	if here == "" {
		return nil
	}
	if err := store.Create(ctx, locationKey, []byte(here+"\n")); !errors.Is(err, ErrExists) {
		return err
	}
	data, err := store.Get(ctx, locationKey)
	if first := strings.TrimSpace(string(data)); err == nil && first != strings.TrimSpace(here) {
		return fmt.Errorf("%w of %.200q, and a cluster must never use both. Start this datanode on the original. "+
			"If the copy replaces the original, or serves only a separate cluster, delete %s/%s. For a rehearsal of a restore, write %q into that object",
			ErrCopiedStore, first, here, locationKey, rehearsalMark)
	}
	return err
}

func readStoreID(ctx context.Context, store Store) (uint64, error) {
	data, err := store.Get(ctx, markerKey)
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", markerKey, err)
	}
	id, err := strconv.ParseUint(strings.TrimSpace(string(data)), 10, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("the object %s has %.40q, which is no store id", markerKey, data)
	}
	return id, nil
}

// raceCreations creates one object several times at once, and then once more. Exactly one creation
// must succeed, and its content must stay.
func raceCreations(ctx context.Context, store Store) error {
	key := probePrefix + rand.Text()
	defer func() { _ = store.Delete(ctx, []string{key}) }() // a leftover object is harmless
	content := func(racer int) []byte { return fmt.Appendf(nil, "racer %d\n", racer) }
	errs, start := make([]error, racerCount+1), make(chan struct{})
	var racers sync.WaitGroup
	for i := range racerCount {
		racers.Go(func() {
			<-start
			errs[i] = store.Create(ctx, key, content(i))
		})
	}
	close(start)
	racers.Wait()
	errs[racerCount] = store.Create(ctx, key, content(racerCount))

	var winners []int
	failure := errors.New("no creation of a new object has succeeded")
	for i, err := range errs {
		if err == nil {
			winners = append(winners, i)
		} else if !errors.Is(err, ErrExists) {
			failure = err // a loser may also get a conflict that asks for a retry
		}
	}
	if len(winners) == 0 {
		return failure
	}
	if len(winners) > 1 {
		return fmt.Errorf("%w: %d of %d creations of one object have succeeded", ErrUnsafeStore, len(winners), len(errs))
	}
	data, err := store.Get(ctx, key)
	if err == nil && !bytes.Equal(data, content(winners[0])) {
		return fmt.Errorf("%w: a failed creation has overwritten an object", ErrUnsafeStore)
	}
	return err
}
