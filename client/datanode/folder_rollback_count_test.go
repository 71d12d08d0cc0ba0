package datanode

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRollbackCountSurvivesAFailedListing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	f, err := OpenFolder(dir, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, step := range []struct {
		name string
		do   func() error
		want uint32
	}{
		{"saved", func() error { return f.WriteRollback(ReplicaState{}, Position{}, func(string) error { return nil }) }, 1},
		{"unmounted", func() error { return os.Rename(dir, dir+".away") }, 1},
		{"mounted", func() error { return os.Rename(dir+".away", dir) }, 1},
		{"unreadable", func() error {
			return errors.Join(os.RemoveAll(f.rollbackPath()), os.WriteFile(f.rollbackPath(), nil, 0o600))
		}, 1},
		{"deleted", func() error { return os.Remove(f.rollbackPath()) }, 0},
	} {
		err := step.do()
		f.countRollbacks()
		if got := f.rollbacks.Load(); err != nil || got != step.want {
			t.Errorf("%s: %d folders (%v), want %d", step.name, got, err, step.want)
		}
	}
}
