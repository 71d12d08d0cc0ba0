package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

// extractModule writes the files of testdata/module.txtar into a new folder.
func extractModule(t *testing.T) (dir string, files []txtar.File) {
	t.Helper()
	archive, err := txtar.ParseFile("testdata/module.txtar")
	if err != nil {
		t.Fatal(err)
	}
	tree, err := txtar.FS(archive)
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	return dir, archive.Files
}

func TestPurity(t *testing.T) {
	dir, files := extractModule(t)
	var output strings.Builder
	if exit := run(dir, []string{"./..."}, &output); exit != 1 {
		t.Fatalf("exit code %d, want 1: %s", exit, &output)
	}
	findings := slices.Collect(strings.Lines(output.String()))
	for _, file := range files {
		for i, text := range strings.Split(string(file.Data), "\n") {
			_, want, ok := strings.Cut(text, "// want ")
			if !ok {
				continue
			}
			at := fmt.Sprintf("%s:%d:", filepath.FromSlash(file.Name), i+1)
			matches := func(finding string) bool {
				return strings.Contains(finding, at) && strings.Contains(finding, strings.Trim(want, `"`))
			}
			if !slices.ContainsFunc(findings, matches) {
				t.Errorf("%s no finding with %s", at, want)
			}
			findings = slices.DeleteFunc(findings, matches)
		}
	}
	for _, finding := range findings {
		t.Errorf("unexpected: %s", finding)
	}
}

// The check must not pass because it has seen nothing.
func TestNothingToCheck(t *testing.T) {
	dir, _ := extractModule(t)
	for pattern, want := range map[string]string{"./server": "no function", "./missing": "missing"} {
		var output strings.Builder
		if exit := run(dir, []string{pattern}, &output); exit != 2 || !strings.Contains(output.String(), want) {
			t.Errorf("%s: exit code %d and %q, want 2 and %q", pattern, exit, &output, want)
		}
	}
}
