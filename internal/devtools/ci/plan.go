package main

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

const (
	// stagesFile has the table of stages, and explains its columns.
	stagesFile = ".ci/stages.txt"
	// totalBudget limits the sum of the budgets of the stages of .ci/run, in seconds.
	totalBudget = 20 * 60
)

// trigger says when .ci/run runs a stage.
type trigger string

const (
	always   trigger = "always"
	sample   trigger = "sample"
	affected trigger = "affected"
	longOnly trigger = "long"
)

type stage struct {
	name    string
	trigger trigger
	// budget is in seconds.
	budget int
	// inputs has the stage's own packages and files, and programs the programs that it starts.
	inputs, programs []string
}

// readStages reads stagesFile. The tests of a suite are inputs of the stage with its name.
func readStages(tree source.Tree) (stages []stage, err error) {
	text, err := os.ReadFile(stagesFile)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		columns, programs, _ := strings.Cut(line, "+")
		fields := strings.Fields(columns)
		if len(fields) == 0 {
			continue
		}
		if len(fields) < 3 || !slices.Contains([]trigger{always, sample, affected, longOnly}, trigger(fields[1])) {
			return nil, fmt.Errorf("%s: the stage %s needs a trigger (always, sample, affected or long) and a budget", stagesFile, fields[0])
		}
		budget, err := strconv.Atoi(fields[2])
		if err != nil {
			return nil, fmt.Errorf("%s: the budget of the stage %s is not a number of seconds: %w", stagesFile, fields[0], err)
		}
		s := stage{fields[0], trigger(fields[1]), budget, fields[3:], strings.Fields(programs)}
		for dir, p := range tree {
			if slices.ContainsFunc(p.Tests, func(t source.Test) bool { return string(t.Suite) == s.name }) {
				s.inputs = append(s.inputs, dir+source.TestsSuffix)
			}
		}
		stages = append(stages, s)
	}
	return stages, nil
}

// distance returns the number of imports between a change and the stage. Starting a program counts
// as an import.
func (s stage) distance(change *source.Change) int {
	distance := source.Unaffected
	for _, input := range s.inputs {
		distance = min(distance, change.Distance(input))
	}
	for _, program := range s.programs {
		distance = min(distance, change.Distance(program)+1)
	}
	return distance
}

// plan returns the names of the stages to run, and of the affected stages that don't fit into
// totalBudget. The stages that are nearest to the change get the time first. A change that affects
// everything leaves no time beyond the sample, because all packages may be compiled again.
func plan(stages []stage, change *source.Change) (planned, deferred []string) {
	left, everything := totalBudget, change.AffectsEverything()
	var candidates []stage
	for _, s := range stages {
		switch {
		case s.trigger == always || s.trigger == sample && everything:
			planned = append(planned, s.name)
			left -= s.budget
		case s.trigger != longOnly && (everything || s.distance(change) < source.Unaffected):
			candidates = append(candidates, s)
		}
	}
	slices.SortStableFunc(candidates, func(a, b stage) int { return a.distance(change) - b.distance(change) })
	for _, s := range candidates {
		if everything || s.budget > left {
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
