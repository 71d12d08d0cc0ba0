package shared

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
)

// contractRuns is the number of runs in a row in which a store must break its contract. A response
// that was damaged on its way can spoil one run.
const contractRuns = 3

// tableKey matches the keys of the definitions and the regions of tables.
var tableKey = regexp.MustCompile(`^\d+/(catalog|\d+)/`)

// contractError says how a store has broken the contract of Store. Only a wrong result is such an
// error, and a failed call never is.
type contractError string

func (e contractError) Error() string { return string(e) }

// checkContract tests what the object log relies on, except for concurrent creations. store must
// retry its calls, so that a store that throttles a second creation gives its real response.
func checkContract(ctx context.Context, store Store) error {
	// Each run has its own objects, so that no late deletion can reach them.
	prefix := probePrefix + rand.Text() + "/"
	var objects []Object
	var keys []string
	for i := range 5 {
		key := fmt.Sprint(prefix, i)
		objects = append(objects, Object{Key: key, Size: int64(10 + i)})
		keys = append(keys, key)
	}
	// A store that caches these responses is caught by the later reads.
	if _, err := store.Get(ctx, keys[0]); err == nil {
		return contractError("a read of a missing object has succeeded")
	} else if !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("read a missing object: %w", err)
	}
	if err := checkListing(ctx, store, prefix, "", nil); err != nil {
		return err
	}
	defer func() { _ = store.Delete(ctx, keys) }() // leftover objects are harmless
	content := func(i int) []byte { return bytes.Repeat([]byte{'a'}, int(objects[i].Size)) }
	for _, i := range []int{3, 1, 4, 2, 0} { // not in the order of a listing
		if err := store.Create(ctx, keys[i], content(i)); err != nil && !errors.Is(err, ErrExists) {
			return err
		}
	}
	if err := checkContent(ctx, store, keys[0], content(0)); err != nil {
		return err
	}
	if err := checkListing(ctx, store, prefix, "", objects); err != nil {
		return err
	}
	if err := checkListing(ctx, store, prefix, keys[1], objects[2:]); err != nil {
		return err
	}
	if err := store.Create(ctx, keys[0], []byte("second")); err == nil {
		return contractError("a second creation of an object has succeeded, so the store ignores If-None-Match")
	} else if !errors.Is(err, ErrExists) {
		return fmt.Errorf("create an object a second time, which must fail its condition: %w", err)
	}
	return checkContent(ctx, store, keys[0], content(0))
}

func checkContent(ctx context.Context, store Store, key string, want []byte) error {
	data, err := store.Get(ctx, key)
	switch {
	case errors.Is(err, ErrNotFound):
		return contractError("a read has missed an object that was created before")
	case err == nil && !bytes.Equal(data, want):
		return contractError("a read has not returned the content of an object's first creation")
	}
	return err
}

// checkListing compares each page, because ListAll would never end on a store that ignores after.
func checkListing(ctx context.Context, store Store, prefix, after string, want []Object) error {
	for {
		page, err := store.List(ctx, prefix, after)
		if err != nil {
			return err
		}
		isLast := len(page) == 0 || page[len(page)-1].Last
		expected := want[:min(len(page), len(want))]
		switch {
		case !slices.EqualFunc(page, expected, func(a, b Object) bool { return a.Key == b.Key }):
			return contractError("a listing is not sorted, skips an object, or ignores its prefix or its start")
		case !slices.EqualFunc(page, expected, func(a, b Object) bool { return a.Size == b.Size }):
			return contractError("a listing has a wrong size for an object")
		case isLast && len(page) < len(want):
			return contractError("a listing has missed an object that was created before")
		case isLast:
			return nil
		}
		want = want[len(page):]
		after = page[len(page)-1].Key
	}
}

// hasTables reports whether a store has objects of tables. Their keys sort before the node's other
// keys, so the first page has some.
func hasTables(ctx context.Context, store Store) (bool, error) {
	page, err := store.List(ctx, "", "")
	return slices.ContainsFunc(page, func(o Object) bool { return tableKey.MatchString(o.Key) }), err
}
