package shared

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/metasrv/metasrv/client/internal/transfer"
)

const (
	// firstStoreTimeout limits the first attempt of a call.
	firstStoreTimeout = 2 * time.Second
	// firstStoreBackoff is the mean pause after the first failure of a call.
	firstStoreBackoff = 25 * time.Millisecond
	// maxStoreFailures is the number of failures, other than timeouts, that end a call.
	maxStoreFailures = 8
	// maxDeleteKeys limits the keys of one attempt, so that a retry repeats little work.
	maxDeleteKeys = 1000
)

// WithRetries returns a Store that retries the calls of store. An attempt times out after two
// seconds in which no HTTP request of it advances, and each timeout doubles that limit, until the
// context ends. Other failures are retried
// with backoff for about three seconds. ErrExists and ErrNotFound are returned at once.
//
// Create may return ErrExists for an object that its own earlier attempt has stored. Read the
// object to see whose it is.
func WithRetries(store Store) Store {
	if _, ok := store.(retryingStore); ok {
		return store
	}
	return retryingStore{store}
}

type retryingStore struct{ store Store }

func (r retryingStore) Location() string { return locationOf(r.store) }

func (r retryingStore) Create(ctx context.Context, key string, data []byte) error {
	return retryStoreCall(ctx, len(data), func(ctx context.Context) error { return r.store.Create(ctx, key, data) })
}

func (r retryingStore) Get(ctx context.Context, key string) (data []byte, err error) {
	err = retryStoreCall(ctx, 0, func(ctx context.Context) (err error) {
		data, err = r.store.Get(ctx, key)
		return err
	})
	return data, err
}

func (r retryingStore) List(ctx context.Context, prefix, after string) (page []Object, err error) {
	err = retryStoreCall(ctx, 0, func(ctx context.Context) (err error) {
		page, err = r.store.List(ctx, prefix, after)
		return err
	})
	return page, err
}

func (r retryingStore) Delete(ctx context.Context, keys []string) error {
	for chunk := range slices.Chunk(keys, maxDeleteKeys) {
		if err := retryStoreCall(ctx, 0, func(ctx context.Context) error { return r.store.Delete(ctx, chunk) }); err != nil {
			return err
		}
	}
	return nil
}

// retryStoreCall repeats a call that sends an object of the given size, or none.
func retryStoreCall(ctx context.Context, objectBytes int, call func(context.Context) error) error {
	timeout, failures := firstStoreTimeout, 0
	for {
		attempt, cancel := transfer.WithIdleTimeout(ctx, timeout)
		err := call(transfer.TraceHTTP(attempt, objectBytes))
		timedOut := attempt.Err() != nil
		cancel()
		var pause time.Duration
		switch {
		case err == nil, errors.Is(err, ErrExists), errors.Is(err, ErrNotFound):
			return err
		case timedOut:
			timeout *= 2
		case failures+1 == maxStoreFailures:
			return err
		default:
			backoff := firstStoreBackoff << failures
			pause = backoff/2 + rand.N(backoff)
			failures++
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
		if ctx.Err() != nil {
			if errors.Is(err, ctx.Err()) {
				return err
			}
			return fmt.Errorf("%w; the last attempt: %w", ctx.Err(), err)
		}
	}
}
