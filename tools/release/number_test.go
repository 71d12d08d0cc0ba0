package main

import (
	"fmt"
	"os"
	"testing"
	"testing/fstest"
)

func TestTagMustMatchTheNumber(t *testing.T) {
	for _, test := range []struct {
		number, version string
		allowed         bool
	}{
		{"0.4.0", "v0.4.0", true},
		{"0.4.0-rc.1", "v0.4.0-rc.1", true},
		{"0.4.0", "v0.5.0", false},
		{"0.4.0-dev", "v0.4.0", false},
		{"0.4.0-dev", "v0.4.0-dev", false},
	} {
		repo := repository{dir: t.TempDir()}
		files := fstest.MapFS{numberFile: {Data: fmt.Appendf(nil, "const Number = %q\n", test.number)}}
		if err := os.CopyFS(repo.dir, files); err != nil {
			t.Fatal(err)
		}
		repo.must(t, "init")
		repo.must(t, "add", ".")
		if err := repo.checkNumber(t.Context(), repo.must(t, "write-tree"), test.version); (err == nil) != test.allowed {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
