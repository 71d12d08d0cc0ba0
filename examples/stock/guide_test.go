package main

import (
	"os"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/doctest"
)

// The guide has all of examples/kv in its first three blocks, and then parts of this program.
func TestGuideHasPartsOfThisProgram(t *testing.T) {
	var program string
	for _, file := range []string{"store.go", "main.go", "release_test.go"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		program += strings.ReplaceAll(string(text), "\tsuite.E2E(t)\n", "")
	}
	for _, block := range doctest.Blocks(t, "../../docs/building-a-database.md", "go")[3:] {
		if !strings.Contains(program, block) {
			t.Errorf("the program lacks this block of the guide:\n%s", block)
		}
	}
}
