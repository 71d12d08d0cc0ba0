package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

// These files have the tables of stages, and explain their columns.
const (
	stagesFile   = ".ci/stages.txt"
	requiredFile = ".ci/required.txt"
)

// trigger says when .ci/run runs a stage that no change requires.
type trigger string

const (
	always   trigger = "always"
	affected trigger = "affected"
	longOnly trigger = "long"
)

type stage struct {
	name    string
	trigger trigger
	// budget is in seconds.
	budget int
	// inputs has the packages, programs and files that the stage uses.
	inputs []string
	// requiredBy has patterns for the files whose change must run the stage.
	requiredBy []string
}

// readStages reads both tables. The tests of a suite are inputs of the stage with its name.
func readStages(tree source.Tree) (stages []stage, err error) {
	rows, err := readRows(stagesFile)
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		s, err := parseStage(row)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", stagesFile, err)
		}
		for dir, p := range tree {
			if slices.ContainsFunc(p.Tests, func(t source.Test) bool { return string(t.Suite) == s.name }) {
				s.inputs = append(s.inputs, dir+source.TestsSuffix)
			}
		}
		stages = append(stages, s)
	}
	return stages, readRequired(stages)
}

func parseStage(row []string) (stage, error) {
	if len(row) < 3 || !slices.Contains([]trigger{always, affected, longOnly}, trigger(row[1])) {
		return stage{}, fmt.Errorf("the stage %s needs a trigger (always, affected or long) and a budget", row[0])
	}
	budget, err := strconv.Atoi(row[2])
	if err != nil {
		return stage{}, fmt.Errorf("the budget of the stage %s is not a number of seconds: %w", row[0], err)
	}
	return stage{name: row[0], trigger: trigger(row[1]), budget: budget, inputs: row[3:]}, nil
}

// readRequired sets the field requiredBy of the stages.
func readRequired(stages []stage) error {
	rows, err := readRows(requiredFile)
	if err != nil {
		return err
	}
	for _, row := range rows {
		i := slices.IndexFunc(stages, func(s stage) bool { return s.name == row[0] })
		if i < 0 {
			return fmt.Errorf("%s: %s has no stage %s", requiredFile, stagesFile, row[0])
		}
		stages[i].requiredBy = append(stages[i].requiredBy, row[1:]...)
	}
	return nil
}

// readRows returns the words of each line of a file, without comments and empty lines.
func readRows(file string) (rows [][]string, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(line); len(words) > 0 {
			rows = append(rows, words)
		}
	}
	return rows, nil
}
