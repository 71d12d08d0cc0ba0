package catalog

import (
	"slices"
	"testing"
)

// AddOption adds a row that accepts any value, until the test ends. The test must not be parallel.
func AddOption(t *testing.T, name string, since uint32) {
	t.Helper()
	released := knownOptions
	t.Cleanup(func() { knownOptions = released })
	knownOptions = append(slices.Clone(released), Option{Name: name, Since: since, check: func(string, string) error { return nil }})
}
