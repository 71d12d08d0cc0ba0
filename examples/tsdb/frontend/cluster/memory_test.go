package cluster

import (
	"errors"
	"testing"
)

// TestMemoryForWrites checks that large writes leave memory for small ones, and that a huge write
// doesn't keep out all others.
func TestMemoryForWrites(t *testing.T) {
	var c Cluster
	huge := c.Reserve()
	for range 256 {
		if err := huge.Grow(1 << 20); err != nil {
			t.Fatalf("a write of %d bytes: %v", huge.bytes, err)
		}
	}
	if err := huge.Grow(1); !errors.Is(err, ErrWriteTooLarge) {
		t.Errorf("a write above the limit: %v", err)
	}
	var all []*Reservation
	take := func(size int) (n int) {
		for ; ; n++ {
			r := c.Reserve()
			all = append(all, r)
			if r.Grow(size) != nil {
				return n
			}
		}
	}
	if n := take(32 << 20); n != 1 {
		t.Errorf("%d large writes fit beside a huge one, want 1", n)
	}
	if n := take(100 << 10); n < 300 {
		t.Errorf("%d small writes fit beside large ones, want 300 at least", n)
	}
	huge.Release()
	for _, r := range all {
		r.Release()
		r.Release()
	}
	if c.memory.reserved != 0 {
		t.Errorf("%d bytes are reserved after all writes", c.memory.reserved)
	}
}

func TestWriteMemoryIsConfigured(t *testing.T) {
	for configured, want := range map[int64]int{1: 32 << 20, 600 << 20: 600 << 20, 1 << 40: 1 << 30} {
		c := Cluster{cfg: Config{WriteMemory: fixedLimit(configured)}}
		if r := c.Reserve(); r.Grow(want) != nil || !errors.Is(r.Grow(1), ErrWriteTooLarge) {
			t.Errorf("with %d bytes, a write has got %d, want %d", configured, r.bytes, want)
		}
	}
}

type fixedLimit int64

func (l fixedLimit) WriteLimit() int64 { return int64(l) }
