package shared

import (
	"context"
	"errors"
)

// Errors that a Store wraps.
var (
	// ErrExists means that Store.Create found an object with the key.
	ErrExists = errors.New("object exists")
	// ErrNotFound means that Store.Get found no object with the key.
	ErrNotFound = errors.New("object not found")
)

// Store is an object store that all datanodes of a shared table reach. Objects never change, and
// every call sees the calls that have returned before it. Keys consist of names separated by
// slashes. A Store is safe for concurrent use.
//
// A call that fails or times out may still take effect, at any later time.
type Store interface {
	// Create durably stores an object, unless its key exists. Of concurrent calls for a key, at
	// most one succeeds.
	Create(ctx context.Context, key string, data []byte) error
	// Get returns the content of an object.
	Get(ctx context.Context, key string) ([]byte, error)
	// List returns the next objects whose keys begin with prefix and are greater than after, sorted
	// by key. It returns at least one if there is any.
	List(ctx context.Context, prefix, after string) ([]Object, error)
	// Delete removes objects. A missing object is no error.
	Delete(ctx context.Context, keys []string) error
}

// Locator is a Store that knows its location, so that a Node can tell it from a copy.
type Locator interface {
	// Location must be the same on all datanodes of the store. It is logged and sent to metasrv, so
	// it must not contain credentials.
	Location() string
}

// locationOf returns "" for a Store that is no Locator.
func locationOf(store Store) string {
	if locator, ok := store.(Locator); ok {
		return locator.Location()
	}
	return ""
}

// Object is an entry of Store.List.
type Object struct {
	Key string
	// Size is in bytes.
	Size int64
	// Last means that the listing ends here, which saves a call. A Store need not set it.
	Last bool
}

// ListAll returns all objects whose keys begin with prefix and are greater than after, in order.
func ListAll(ctx context.Context, store Store, prefix, after string) ([]Object, error) {
	var all []Object
	for {
		page, err := store.List(ctx, prefix, after)
		if err != nil {
			return nil, err
		}
		if len(page) == 0 {
			return all, nil
		}
		all, after = append(all, page...), page[len(page)-1].Key
		if page[len(page)-1].Last {
			return all, nil
		}
	}
}
