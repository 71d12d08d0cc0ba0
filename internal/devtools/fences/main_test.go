package main

import (
	"os"
	"slices"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

// The search runs rarely, so a change of a guard's text must be noticed here.
func TestEachGuardIsInItsFile(t *testing.T) {
	t.Chdir("../../..")
	for _, f := range slices.Concat(safetyChecks, randomScheduleChecks) {
		if _, err := f.writeOverlay(t.TempDir()); err != nil {
			t.Errorf("%s: %v", f.name, err)
		}
	}
}

func TestChangedGuardsComeFirst(t *testing.T) {
	tree, err := source.Read(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	affectedBy := func(files ...string) []safetyCheck { return affectedChecks(tree, tree.Change(files)) }
	if got := affectedBy("README.md"); len(got) > 0 {
		t.Errorf("a document affects %d guards", len(got))
	}
	const guarded = "client/query/replan.go"
	if got := affectedBy(guarded); got[0].file != guarded || len(got) == len(safetyChecks) {
		t.Errorf("%s affects %d guards, first %q", guarded, len(got), got[0].name)
	}
	if got := affectedBy(guarded, "go.mod"); got[0].file != guarded || len(got) != len(safetyChecks) {
		t.Errorf("with go.mod, %s affects %d guards, first %q", guarded, len(got), got[0].name)
	}
}
