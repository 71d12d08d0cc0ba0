package state

import "context"

// Change holds the old and new value of one key.
type Change struct {
	Key string
	// Value is the new value, or nil if the key was deleted.
	Value []byte
	// Prev is the previous value, or nil if the key didn't exist.
	Prev []byte
}

// Size returns the number of bytes of the key and the values.
func (c *Change) Size() int { return len(c.Key) + len(c.Value) + len(c.Prev) }

// Revision holds the changes that one command made.
type Revision struct {
	Number  uint64
	Changes []Change
}

// Feed is a log of recent state changes, grouped by revision.
type Feed interface {
	// Read returns the revisions starting at the given number, blocking until there is at least
	// one. The caller must not modify the result. A View taken afterwards includes these revisions.
	// If the start revision was evicted or the state was replaced, Read returns ErrCompacted with
	// the oldest readable revision.
	Read(ctx context.Context, from uint64) ([]Revision, error)
	// Remembered returns the oldest readable revision and the feed's memory use in bytes.
	Remembered() (oldest uint64, bytes int)
}
