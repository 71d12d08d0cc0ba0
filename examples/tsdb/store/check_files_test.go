package store_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestDeletedFilesAreNoticed(t *testing.T) {
	for _, suffix := range []string{"", "-wal"} {
		s := open(t, t.TempDir())
		r, err := s.Create(t.Context(), definition(keyed()))
		must(t, err)
		lead(t, r, 2)
		must(t, r.CheckFiles())
		must(t, os.Remove(filepath.Join(s.Path(), r.File()+suffix)))
		if err := r.CheckFiles(); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("without %s: %v", r.File()+suffix, err)
		}
	}
}
