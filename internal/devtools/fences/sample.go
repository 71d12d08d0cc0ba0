package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"slices"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

// sampleSize is the number of checks that fit into the budget of the stage fences.
const sampleSize = 3

// runSample removes the checks that are nearest to the files that the list names.
func runSample(ctx context.Context, list string, out io.Writer) error {
	tree, err := source.Read(os.DirFS("."))
	if err != nil {
		return err
	}
	change, err := tree.ReadChange(list)
	if err != nil {
		return err
	}
	affected := affectedChecks(tree, change)
	// A search of random schedules alone exceeds the budget.
	sample := slices.DeleteFunc(slices.Clone(affected), func(f safetyCheck) bool { return f.test == "TestRegions" })
	sample = sample[:min(sampleSize, len(sample))]
	fmt.Fprintf(out, "removing %d of the %d guards that the change can affect\n", len(sample), len(affected))
	return run(ctx, sample, out)
}

// affectedChecks returns the checks whose tests a change can affect. A check comes first if its
// file or its test has changed. The other checks follow by their distance from the change.
func affectedChecks(tree source.Tree, change *source.Change) []safetyCheck {
	everything := change.AffectsEverything() || change.Affects("internal/devtools/fences")
	distance := func(f safetyCheck) int {
		dir := path.Join(f.module, f.pkg)
		testChanged := slices.ContainsFunc(tree[dir].Tests, func(t source.Test) bool { return t.Name == f.test && change.Touches(t.File) })
		switch {
		case testChanged || change.Touches(path.Join(f.module, f.file)):
			return -1
		case everything:
			return 0
		}
		return change.Distance(dir + source.TestsSuffix)
	}
	checks := slices.DeleteFunc(slices.Clone(safetyChecks), func(f safetyCheck) bool { return distance(f) == source.Unaffected })
	slices.SortStableFunc(checks, func(a, b safetyCheck) int { return distance(a) - distance(b) })
	return checks
}
