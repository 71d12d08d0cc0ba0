package main

import (
	"slices"
	"testing"
)

// The search runs rarely, so a change of a guard's text must be noticed here.
func TestEachGuardIsInItsFile(t *testing.T) {
	t.Chdir("../..")
	for _, f := range slices.Concat(safetyChecks, randomScheduleChecks) {
		if _, err := f.writeOverlay(t.TempDir()); err != nil {
			t.Errorf("%s: %v", f.name, err)
		}
	}
}
