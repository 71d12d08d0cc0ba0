package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

func budgetOf(stages []stage, names []string) (seconds int) {
	for _, s := range stages {
		if slices.Contains(names, s.name) {
			seconds += s.budget
		}
	}
	return seconds
}

func TestPlansKeepTheBudget(t *testing.T) {
	tree, stages := readRepository(t)
	for file, want := range map[string]string{
		"README.md":                            "",
		"raftfsm/DESIGN.md":                    "",
		"proto/DESIGN.md":                      "",
		"proto/metasrv/v1/heartbeat.proto":     "python-quick",
		"docs/datanode-protocol.md":            "python",
		"scheduler/capacity/loop.go":           "simulations",
		"server/regionsim/kinds_test.go":       "schedules",
		"deploy/kubernetes/base/members.yaml":  "kubernetes",
		"deploy/grafana/metasrv.json":          "alerts",
		"deploy/systemd/metasrv.service":       "packages",
		"examples/kv/store.go":                 "conformance",
		"examples/tsdb/frontend/engine/new.go": "sql-clients",
	} {
		planned, deferred := plan(stages, tree.Change([]string{file}))
		if want != "" && !slices.Contains(planned, want) {
			t.Errorf("%s: runs %v and defers %v, but needs %s", file, planned, deferred, want)
		}
		for _, s := range stages {
			runs := slices.Contains(planned, s.name)
			if s.trigger == always && !runs || s.trigger != always && want == "" && runs {
				t.Errorf("%s: runs %s: %t", file, s.name, runs)
			}
		}
		if budget := budgetOf(stages, planned); budget > totalBudget {
			t.Errorf("%s: %v have a budget of %d s. A slow test must displace another", file, planned, budget)
		}
	}
}

func TestRequiredStagesAreNeverDeferred(t *testing.T) {
	tree, stages := readRepository(t)
	for i := range stages {
		stages[i].budget = totalBudget // no stage fits
	}
	for file, want := range map[string][]string{
		"raftfsm/proposer.go":                          {"schedules"},
		"heartbeat/session.go":                         {"schedules"},
		"router/change_elect.go":                       {"schedules"},
		"scheduler/failover/planner.go":                {"schedules"},
		"client/region_keeper.go":                      {"schedules"},
		"client/datanode/write.go":                     {"schedules", "kit-history"},
		"client/datanode/internal/sharedlog/record.go": {"kit-history", "upgrade"},
		"client/datanode/replicated/shared_region.go":  {"shared-storage"},
		"internal/objectlog/checkpoint.go":             {"shared-storage", "upgrade"},
		"proto/metasrv/v1/heartbeat.proto":             {"schedules", "upgrade"},
		"proto/metasrv/datanode/v1/kit.proto":          {"kit-history", "upgrade"},
		"raftfsm/snapshot/snapshot.go":                 {"upgrade"},
		"examples/tsdb/store/chunk.go":                 {"upgrade", "tsdb-tests"},
		"examples/tsdb/frontend/engine/new.go":         {"tsdb-tests"},
	} {
		for _, files := range [][]string{{file}, {file, "Makefile"}} {
			planned, _ := plan(stages, tree.Change(files))
			if slices.ContainsFunc(want, func(name string) bool { return !slices.Contains(planned, name) }) {
				t.Errorf("%v: runs %v, but needs %v", files, planned, want)
			}
		}
	}
}

func TestAllRequiredStagesFitIntoTheBudget(t *testing.T) {
	tree, stages := readRepository(t)
	var files []string
	for _, s := range stages {
		files = append(files, s.requiredBy...)
	}
	planned, _ := plan(stages, tree.Change(files))
	if budget := budgetOf(stages, planned); budget > totalBudget {
		t.Errorf("%v have a budget of %d s. A slow test must displace another", planned, budget)
	}
}

func TestInputsExist(t *testing.T) {
	_, stages := readRepository(t)
	for _, s := range stages {
		for _, input := range slices.Concat(s.inputs, s.requiredBy) {
			if found, err := filepath.Glob(strings.TrimSuffix(input, source.TestsSuffix)); len(found) == 0 {
				t.Errorf("stage %s: no file matches %s (%v)", s.name, input, err)
			}
		}
	}
}

// A suite without a stage would run neither for a change nor at night.
func TestEachSuiteHasAStage(t *testing.T) {
	tree, stages := readRepository(t)
	for _, p := range tree {
		for _, test := range p.Tests {
			if !slices.ContainsFunc(stages, func(s stage) bool { return s.name == string(test.Suite) }) {
				t.Fatalf("%s: no stage runs the suite %s", test.File, test.Suite)
			}
		}
	}
}

func TestPlanPrintsThePlannedStagesFirst(t *testing.T) {
	changed := filepath.Join(t.TempDir(), "changed.txt")
	if err := os.WriteFile(changed, []byte("proto/metasrv/v1/heartbeat.proto\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Chdir("../../..")
	var out strings.Builder
	if err := run(t.Context(), []string{"plan", changed}, &out); err != nil {
		t.Fatal(err)
	}
	planned, deferred, _ := strings.Cut(out.String(), "\n")
	if !slices.Contains(strings.Fields(planned), "upgrade") || !slices.Contains(strings.Fields(deferred), "bench") {
		t.Errorf("the output is:\n%s", &out)
	}
}
