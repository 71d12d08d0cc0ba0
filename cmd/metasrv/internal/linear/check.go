package linear

import (
	"errors"
	"fmt"
	"hash/maphash"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// Report is the result of a linearizability check.
type Report struct {
	// NonLinearizable lists the history partitions that are not linearizable.
	NonLinearizable []string
	// Undecided lists the partitions whose check hit the step limit.
	Undecided []string
	// Problems lists violated guarantees for revisions and ids.
	Problems []string
	// DebugFiles lists the debug files written on failure: HTML visualizations of non-linearizable
	// partitions, and the operation log.
	DebugFiles []string
	// Ops is the number of operations. Unknown is the number of operations with an unknown outcome.
	Ops, Unknown int
	// Partitions is the total number of checked partitions.
	Partitions int
}

// Add merges the counts and the undecided partitions of other into r.
func (r *Report) Add(other *Report) {
	r.Ops, r.Unknown, r.Partitions = r.Ops+other.Ops, r.Unknown+other.Unknown, r.Partitions+other.Partitions
	r.Undecided = append(r.Undecided, other.Undecided...)
}

// maxUndecidedPercent is the maximum percentage of partitions that may hit the step limit in a
// passing run.
const maxUndecidedPercent = 10

// CheckEnoughPartitionsDecided returns an error if no partition was checked, or too many hit the
// step limit. Call it on the merged report of a whole test run.
func (r *Report) CheckEnoughPartitionsDecided() error {
	switch {
	case r.Partitions == 0:
		return errors.New("no part of a history was checked")
	case 100*len(r.Undecided) > maxUndecidedPercent*r.Partitions:
		return fmt.Errorf("%d of %d parts are undecided, more than %d %%", len(r.Undecided), r.Partitions, maxUndecidedPercent)
	}
	return nil
}

// Failed reports whether the check found a violation. Undecided partitions don't count as
// violations.
func (r *Report) Failed() bool { return len(r.NonLinearizable)+len(r.Problems) > 0 }

// maxPrintedProblems limits the problems that String lists, because a single bug can cause many.
const maxPrintedProblems = 8

// String summarizes the report, including the violations and the paths of the debug files.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d operations, %d of unknown outcome; %d parts, %d undecided", r.Ops, r.Unknown, r.Partitions, len(r.Undecided))
	for _, part := range r.Undecided {
		fmt.Fprintf(&b, "\nundecided: %s", part)
	}
	for _, part := range r.NonLinearizable {
		fmt.Fprintf(&b, "\nnot linearizable: %s", part)
	}
	for i, p := range r.Problems {
		if i == maxPrintedProblems {
			fmt.Fprintf(&b, "\nand %d more", len(r.Problems)-i)
			break
		}
		b.WriteString("\n" + p)
	}
	for _, page := range r.DebugFiles {
		fmt.Fprintf(&b, "\nsee %s", page)
	}
	return b.String()
}

// maxCheckerSteps limits the model steps for checking one partition, which takes up to 30 CPU
// seconds. A wall-clock timeout would make the result depend on machine load.
const maxCheckerSteps = 20_000_000

var stateHashSeed = maphash.MakeSeed()

// hashState implements porcupine.Model.Hash. Without it, each step compares its state with all
// states that the same operations have led to, and maxCheckerSteps can take minutes.
func hashState[S comparable](state any) uint64 { return maphash.Comparable(stateHashSeed, state.(S)) }

// Check verifies that the history ops is linearizable. On failure, it writes HTML visualizations of
// the non-linearizable partitions to dir, creating dir if needed. An empty dir disables this.
func Check(ops []Op, dir string) (*Report, error) {
	return checkWithStepLimit(ops, maxCheckerSteps, dir)
}

// checkWithStepLimit is like Check, with a custom step limit per partition.
func checkWithStepLimit(ops []Op, limit int, dir string) (*Report, error) {
	r := &Report{Ops: len(ops)}
	for _, op := range ops {
		if !op.HasResponse() {
			r.Unknown++
		}
	}
	var current, tables []Op
	for _, op := range ops {
		switch op.In.(type) {
		case KVCall:
			if !op.Stale {
				current = append(current, op)
			}
		case TableCall:
			tables = append(tables, op)
		}
	}
	for _, part := range []struct {
		name  string
		model porcupine.Model
		ops   []Op
	}{
		{"store", kvModel, current},
		{"store-by-revision", kvModel, orderByRevision(ops)},
		{"tables", tableModel, tables},
	} {
		if err := r.check(part.name, part.model, part.ops, limit, dir); err != nil {
			return nil, err
		}
	}
	r.Problems = slices.Concat(checkIDs(ops), checkRevisions(ops), checkSessionExpiries(ops))
	if r.Failed() && dir != "" {
		return r, r.writeOps(ops, dir)
	}
	return r, nil
}

// writeOps writes all operations to a text file.
func (r *Report) writeOps(ops []Op, dir string) error {
	var b strings.Builder
	for i := range ops {
		op := &ops[i]
		level := ""
		if op.Stale {
			level = fmt.Sprintf(" stale, from %d on", op.MinRevision)
		}
		fmt.Fprintf(&b, "[%d, %d] client %d, revision %d, member %s%s: %s\n", op.Call, op.Return, op.Client, op.Revision, op.Member, level, describe(op))
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	page := filepath.Join(dir, "operations.txt")
	r.DebugFiles = append(r.DebugFiles, page)
	return os.WriteFile(page, []byte(b.String()), 0o600)
}

func (r *Report) check(name string, model porcupine.Model, ops []Op, limit int, dir string) error {
	history := make([]porcupine.Operation, len(ops))
	for i, op := range ops {
		history[i] = porcupine.Operation{ClientId: op.Client, Input: op.In, Call: op.Call, Output: op.Out, Return: op.Return, Metadata: op.Member}
	}
	for _, part := range model.Partition(history) {
		alone := model
		alone.Partition = nil
		r.Partitions++
		switch checkPartition(alone, part, limit) {
		case porcupine.Ok:
			continue
		case porcupine.Unknown:
			r.Undecided = append(r.Undecided, fmt.Sprintf("%s %s", name, partitionName(part)))
			continue
		}
		r.NonLinearizable = append(r.NonLinearizable, fmt.Sprintf("%s %s", name, partitionName(part)))
		if dir == "" {
			continue
		}
		if err := os.MkdirAll(dir, 0o750); err != nil {
			return err
		}
		page := filepath.Join(dir, fmt.Sprintf("%s-%s.html", name, partitionName(part)))
		_, info := porcupine.CheckOperationsVerbose(alone, part, 0)
		if err := porcupine.VisualizePath(alone, info, page); err != nil {
			return err
		}
		r.DebugFiles = append(r.DebugFiles, page)
	}
	return nil
}

// checkPartition checks one partition of a history. It returns Unknown if the search exceeds limit
// steps.
func checkPartition(model porcupine.Model, part []porcupine.Operation, limit int) porcupine.CheckResult {
	steps, step := 0, model.Step
	model.Step = func(state, in, out any) (bool, any) {
		if steps++; steps > limit {
			return false, state // reject all steps, to abort the search
		}
		return step(state, in, out)
	}
	switch {
	case porcupine.CheckOperations(model, part):
		return porcupine.Ok
	case steps > limit:
		return porcupine.Unknown
	}
	return porcupine.Illegal
}

func partitionName(part []porcupine.Operation) string {
	switch in := part[0].Input.(type) {
	case KVCall:
		return in.Group
	case TableCall:
		return in.Name
	}
	return "all"
}
