package main

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestNoticesOfThePrograms(t *testing.T) {
	packages, err := exec.Command("go", "list", "-deps", "-json=Dir,ImportPath,Module,EmbedFiles", "../../../cmd/metasrv", "../../../cmd/metactl").Output()
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := run(bytes.NewReader(packages), &out); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{
		"Source: https://proxy.golang.org/github.com/hashicorp/raft/@v/v": true,

		"Mozilla Public License, version 2.0": true,
		"github.com/!hdr!histogram/":          true,
		"Go's runtime":                        true,
		"--- NOTICE.txt ---":                  true,
		"--- uPlot.LICENSE ---":               true,
		"--- internal/casing/LICENSE.md ---":  false, // the package is not linked
		"--- zstd/internal/xxhash/LICENSE":    true,
		"go.uber.org/goleak":                  false, // only tests use it
	} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("the notices have %q: %t, want %t", text, !want, want)
		}
	}
}

func TestALibraryNeedsALicence(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"NOTICE", "license.go"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("text"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for want, p := range map[string]goPackage{
		"example.com/a@v1.0.0 has no licence": {Dir: dir, Module: &module{Path: "example.com/a", Version: "v1.0.0", Dir: dir}},
		"chart.LICENSE":                       {Dir: dir, Module: &module{Main: true}, EmbedFiles: []string{"static/lib/chart.min.js"}},
	} {
		input, _ := json.Marshal(p)
		if err := run(bytes.NewReader(input), io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
