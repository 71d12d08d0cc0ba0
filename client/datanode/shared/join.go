package shared

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math"
	mathrand "math/rand/v2"
	"slices"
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
	// A starting node runs raceCount races at once, each of racerCount creations. The races are
	// small, because SeaweedFS lets each further racer of a key wait seconds longer.
	raceCount, racerCount = 10, 3
	// joinTimeout limits the first of the joinAttempts of a step. It doubles whenever it expires,
	// up to maxJoinTimeout.
	joinTimeout, maxJoinTimeout = 10 * time.Second, 5 * time.Minute
	joinAttempts                = 3
)

// ErrUnsafeStore means that a store lets two writers create the same object, or that its reads or
// listings are wrong. Such a store can't fence an earlier owner of a region.
var ErrUnsafeStore = errors.New("the shared store is unsafe")

// ErrCopiedStore means that a store was copied or moved from another location. Datanodes on the
// copy and on the original would each acknowledge writes that the other lacks.
var ErrCopiedStore = errors.New("the shared store is a copy")

// storeIdentity is what a node learns about its store at the start.
type storeIdentity struct {
	id uint64
	// rehearsal is true if the store has the rehearsalMark.
	rehearsal bool
	// unsafe says how a store with tables has broken its contract, or is "".
	unsafe contractError
}

// joiner runs the steps of a node's start on a store.
type joiner struct {
	// store retries its calls, and raw doesn't.
	store, raw Store
	logger     *slog.Logger
	// timeout limits an attempt of a step.
	timeout time.Duration
	// hasLocation is true once the store is known to have the object locationKey.
	hasLocation bool
	identity    storeIdentity
}

// joinStore tests a store, and returns its identity. With wait, it retries until ctx is done.
func joinStore(ctx context.Context, store Store, wait bool, logger *slog.Logger) (storeIdentity, error) {
	j := &joiner{store: WithRetries(store), raw: store, logger: logger, timeout: joinTimeout}
	steps := []func(context.Context) error{
		func(ctx context.Context) error { return j.retry(ctx, j.checkLocation) },
		func(ctx context.Context) error { return j.retry(ctx, j.runRaces) },
		j.testContract,
		func(ctx context.Context) error { return j.retry(ctx, j.register) },
	}
	for len(steps) > 0 {
		switch err := steps[0](ctx); {
		case err == nil:
			steps = steps[1:]
		case isRefusal(err):
			return storeIdentity{}, err
		case ctx.Err() != nil:
			return storeIdentity{}, ctx.Err()
		case !wait:
			return storeIdentity{}, fmt.Errorf("test the shared store: %w", err)
		default:
			logger.Warn("node waits for its shared store", "error", err)
			sleep.For(ctx, time.Second)
		}
	}
	return j.identity, nil
}

func isRefusal(err error) bool {
	return errors.Is(err, ErrUnsafeStore) || errors.Is(err, ErrCopiedStore)
}

// retry calls step up to joinAttempts times, until it succeeds or finds the store at fault.
func (j *joiner) retry(ctx context.Context, step func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		limited, cancel := context.WithTimeout(ctx, j.timeout)
		err := step(limited)
		if limited.Err() != nil {
			j.timeout = min(2*j.timeout, maxJoinTimeout)
		}
		cancel()
		_, isBroken := errors.AsType[contractError](err)
		if err == nil || isBroken || isRefusal(err) || attempt == joinAttempts || !sleep.For(ctx, time.Duration(attempt*attempt)*100*time.Millisecond) {
			return err
		}
	}
}

// runRaces succeeds if no race finds the store unsafe, and transient errors spoil at most half.
func (j *joiner) runRaces(ctx context.Context) error {
	results := make(chan error, raceCount)
	var races sync.WaitGroup
	for range raceCount {
		races.Go(func() { results <- raceCreations(ctx, j.raw) })
	}
	races.Wait()
	close(results)
	var failures []error
	for err := range results {
		if isRefusal(err) {
			return err
		} else if err != nil {
			failures = append(failures, err)
		}
	}
	if 2*len(failures) > raceCount {
		return failures[0]
	}
	return nil
}

// testContract returns an error only for a store without tables. A store with tables has the only
// copy of their rows, so the node must open it.
func (j *joiner) testContract(ctx context.Context) error {
	var failure error
	var broken contractError
	for range contractRuns {
		failure = j.retry(ctx, func(ctx context.Context) error { return checkContract(ctx, j.store) })
		if broken, _ = errors.AsType[contractError](failure); broken == "" {
			break
		}
	}
	if failure == nil {
		return nil
	}
	var inUse bool
	err := j.retry(ctx, func(ctx context.Context) (err error) {
		inUse, err = hasTables(ctx, j.store)
		return err
	})
	switch {
	case err != nil:
		return err
	case !inUse && broken != "":
		return fmt.Errorf("%w: %w", ErrUnsafeStore, broken)
	case !inUse:
		return failure
	case broken != "":
		j.identity.unsafe = broken
		j.logger.Error("the shared store is unsafe, and is used only because it has tables", "error", broken)
	default:
		j.logger.Warn("the test of the shared store is incomplete", "error", failure)
	}
	return nil
}

// register records the location and the id of a new store, and reads the id.
func (j *joiner) register(ctx context.Context) (err error) {
	if here := locationOf(j.store); here != "" && !j.hasLocation {
		if err := j.store.Create(ctx, locationKey, []byte(here+"\n")); err != nil && !errors.Is(err, ErrExists) {
			return err
		}
		if err := j.checkLocation(ctx); err != nil {
			return err
		}
	}
	j.identity.id, err = ensureStoreID(ctx, j.store)
	return err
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

// checkLocation returns ErrCopiedStore if a Locator is not where it was first used, unless it has
// the rehearsalMark.
func (j *joiner) checkLocation(ctx context.Context) error {
	data, err := j.store.Get(ctx, locationKey)
	if errors.Is(err, ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	first := strings.TrimSpace(string(data))
	j.hasLocation = true
	j.identity.rehearsal = first == rehearsalMark
	if here := locationOf(j.store); here != "" && !j.identity.rehearsal && first != strings.TrimSpace(here) {
		return fmt.Errorf("%w of %.200q, and a cluster must never use both. Start this datanode on the original. "+
			"If the copy replaces the original, or serves only a separate cluster, delete %s/%s. For a rehearsal of a restore, write %q into that object",
			ErrCopiedStore, first, here, locationKey, rehearsalMark)
	}
	return nil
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
	// The contents are random, so that no damaged response looks like the content of another racer.
	contents := make([]string, racerCount+1)
	for i := range contents {
		contents[i] = rand.Text()
	}
	errs, start := make([]error, racerCount+1), make(chan struct{})
	var racers sync.WaitGroup
	for i := range racerCount {
		racers.Go(func() {
			<-start
			errs[i] = store.Create(ctx, key, []byte(contents[i]))
		})
	}
	close(start)
	racers.Wait()
	errs[racerCount] = store.Create(ctx, key, []byte(contents[racerCount]))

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
		return fmt.Errorf("%w: its conditional writes don't work: %d of %d creations of one object have succeeded", ErrUnsafeStore, len(winners), len(errs))
	}
	data, err := WithRetries(store).Get(ctx, key)
	switch {
	case err != nil, string(data) == contents[winners[0]]:
		return err
	case slices.Contains(contents, string(data)):
		return fmt.Errorf("%w: its conditional writes don't work: a failed creation has overwritten an object", ErrUnsafeStore)
	}
	return errors.New("a read has returned damaged content")
}
