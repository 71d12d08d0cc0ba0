//go:build race

package termtest

// Race is true if the race detector is enabled.
const Race = true
