//go:build race

package termtest

// RaceEnabled is true if the race detector is enabled.
const RaceEnabled = true
