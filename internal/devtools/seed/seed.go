// Package seed gives random tests their seeds, so that a commit gives the same result each time.
//
// Two environment variables choose the seeds:
//
//	FIRST=n  the base seed of every random test; the default is 1
//	SEED=n   replays the one schedule that a failed test has named
package seed

import (
	"os"
	"strconv"
	"testing"
)

// Base returns the base seed: $FIRST, or 1. A test with many random runs uses consecutive seeds
// from this value.
func Base(t testing.TB) uint64 {
	t.Helper()
	if first, ok := lookup(t, "FIRST"); ok {
		return first
	}
	return 1
}

// ToReplay returns the value of $SEED, which selects one random run to replay, and reports whether
// it is set.
func ToReplay(t testing.TB) (uint64, bool) {
	t.Helper()
	return lookup(t, "SEED")
}

// ForSingleRun returns the seed for a test with a single random run: $SEED if set, otherwise the
// base seed. It logs how to replay the run.
func ForSingleRun(t testing.TB) uint64 {
	t.Helper()
	seed, ok := ToReplay(t)
	if !ok {
		seed = Base(t)
	}
	t.Logf("replay with SEED=%d", seed)
	return seed
}

// lookup parses the named environment variable as a seed, and reports whether it is set. It rejects
// 0, because the rapid library and the chaos test treat 0 as "pick a random seed".
func lookup(t testing.TB, name string) (uint64, bool) {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return 0, false
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil || seed == 0 {
		t.Fatalf("%s=%q is not a seed: use a whole number from 1", name, text)
	}
	return seed, true
}
