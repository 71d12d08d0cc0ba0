package main

import (
	"os"
	"path/filepath"
	"testing"
)

// Datanodes acknowledge concurrent writes in any order, so the last line of a journal may be about
// an earlier write. A follower that was set back really lacks the later writes.
func TestIsComplete(t *testing.T) {
	for _, test := range []struct {
		name, journal string
		complete      bool
	}{
		{"in order", "ack 7 91 4 592 1 a\nack 7 91 4 593 2 b\n", true},
		{"out of order", "ack 7 91 4 593 1 a\nack 7 91 4 590 2 b\n", true},
		{"behind", "ack 7 90 4 593 1 a\nstore 7 91 4 592 2\n", false},
		{"set back", "store 7 91 4 593 1\nack 7 90 4 593 2 a\nstore 7 91 4 590 3\n", false},
		{"acknowledged again by a new leader", "store 7 90 3 593 1\nstore 7 91 3 593 2\nack 7 90 4 593 3 b\n", true},
		{"a new leader acknowledges an earlier write", "store 7 91 3 593 1\nack 7 90 3 593 2 a\nack 7 91 4 592 3 b\n", true},
		{"of an earlier leader", "ack 7 91 3 593 1 a\nack 7 90 4 593 2 b\n", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "journal")
			if err := os.WriteFile(path, []byte(test.journal), 0o600); err != nil {
				t.Fatal(err)
			}
			r := newJournalIndex()
			if err := r.update(path); err != nil {
				t.Fatal(err)
			}
			if got := r.hasAllAckedWrites(7, 91); got != test.complete {
				t.Errorf("complete: %t, want %t", got, test.complete)
			}
		})
	}
}
