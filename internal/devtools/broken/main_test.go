package main

import "testing"

// make broken runs rarely, so a change of the code that a fault replaces must be noticed here.
func TestEachFaultMatchesItsSource(t *testing.T) {
	t.Chdir("../../..")
	if err := run([]string{t.TempDir()}); err != nil {
		t.Error(err)
	}
}
