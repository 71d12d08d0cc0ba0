package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

// totalBudget limits the sum of the budgets of the stages of .ci/run, in seconds.
const totalBudget = 25 * 60

func (s stage) isRequiredBy(change *source.Change) bool {
	return s.trigger == always || slices.ContainsFunc(s.requiredBy, change.TouchesCode)
}

func (s stage) isAffectedBy(change *source.Change) bool {
	return s.trigger == affected && (change.AffectsEverything() || slices.ContainsFunc(s.inputs, change.Affects))
}

// plan returns the names of the stages to run, and of the affected stages that are deferred.
// Required stages always run. The affected ones get the rest of totalBudget, in the order of their
// table. A change that affects everything leaves no rest, because all packages are compiled again.
func plan(stages []stage, change *source.Change) (planned, deferred []string) {
	left := totalBudget
	var optional []stage
	for _, s := range stages {
		switch {
		case s.isRequiredBy(change):
			planned = append(planned, s.name)
			left -= s.budget
		case s.isAffectedBy(change):
			optional = append(optional, s)
		}
	}
	for _, s := range optional {
		if change.AffectsEverything() || s.budget > left {
			deferred = append(deferred, s.name)
			continue
		}
		planned = append(planned, s.name)
		left -= s.budget
	}
	return planned, deferred
}

// printPlan prints a line with the stages to run, and a line with the deferred stages.
func printPlan(tree source.Tree, changed string, out io.Writer) error {
	stages, err := readStages(tree)
	if err != nil {
		return err
	}
	change, err := tree.ReadChange(changed)
	if err != nil {
		return err
	}
	planned, deferred := plan(stages, change)
	_, err = fmt.Fprintf(out, "%s\n%s\n", strings.Join(planned, " "), strings.Join(deferred, " "))
	return err
}
