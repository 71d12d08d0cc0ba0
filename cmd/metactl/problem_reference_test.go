package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Programs and operators rely on the kind, the severity, the text and the command of a problem.
func TestProblemTexts(t *testing.T) {
	var want strings.Builder
	examples := exampleProblems()
	for _, name := range slices.Sorted(maps.Keys(examples)) {
		fmt.Fprintf(&want, "# %s\n", name)
		var lines []string
		for _, p := range health.ToProtos(examples[name]) {
			line := fmt.Sprintf("%s | %s | %s | %q\n", p.Kind, severityName(p.Severity), p.Text, p.Command)
			if !slices.Contains(lines, line) {
				lines = append(lines, line)
			}
		}
		want.WriteString(strings.Join(lines, ""))
	}
	checkGenerated(t, "testdata/problems.golden", want.String(), "if that is intended, run go test ./cmd/metactl -run TestProblemTexts -update")
}

// examplesByKind returns the examples of each kind, in a fixed order.
func examplesByKind() map[string][]*metasrvpb.Problem {
	byKind := map[string][]*metasrvpb.Problem{}
	examples := exampleProblems()
	for _, name := range slices.Sorted(maps.Keys(examples)) {
		for _, p := range health.ToProtos(examples[name]) {
			byKind[p.Kind] = append(byKind[p.Kind], p)
		}
	}
	return byKind
}

// Each severity of each row has an example, and each example has a row with its severity.
// TestEachProblemHasARemedy requires an example for each constructor.
func TestEachKindHasAnExample(t *testing.T) {
	examples := examplesByKind()
	for _, k := range health.Kinds() {
		found := map[metasrvpb.ProblemSeverity]bool{}
		for _, p := range examples[k.Name] {
			found[p.Severity] = true
		}
		if got := slices.Sorted(maps.Keys(found)); !slices.Equal(got, slices.Sorted(slices.Values(k.Severities))) {
			t.Errorf("%s has the severities %v in kinds.txt, but %v in exampleProblems", k.Name, k.Severities, got)
		}
		delete(examples, k.Name)
	}
	for kind := range examples {
		t.Errorf("%s has no row in kinds.txt", kind)
	}
}

// The metric has the problems that the detectors of package monitor put into
// StatusResponse.problems. The table must say the same.
func TestKindsOfTheMetric(t *testing.T) {
	withOwnFields := []string{health.KindFailoverPaused, health.KindLeaseWait, health.KindGroupUnhealthy}
	detectors := sourceOfDetectors(t)
	detected := map[string]bool{}
	for name, problems := range exampleProblems() {
		faults, _ := health.SplitNotices(problems)
		isCalled := strings.Contains(detectors, "health."+name+"(") || strings.Contains(detectors, "s.memory."+name+"(")
		for _, p := range faults {
			detected[p.Kind()] = detected[p.Kind()] || isCalled
		}
	}
	for _, k := range health.Kinds() {
		if want := detected[k.Name] && k.Section != causesSection && !slices.Contains(withOwnFields, k.Name); k.InMetric != want {
			t.Errorf("%s: the metric has the kind: %t, but kinds.txt says %t", k.Name, want, k.InMetric)
		}
	}
}

// sourceOfDetectors returns the source of package monitor, except for the files that evaluate the
// results of the detectors.
func sourceOfDetectors(t *testing.T) string {
	t.Helper()
	files, err := filepath.Glob("../../server/internal/monitor/*.go")
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	for _, file := range files {
		if name := filepath.Base(file); name == "health.go" || name == "status.go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		source.Write(text)
	}
	return source.String()
}

// causesSection is the section of kinds.txt whose kinds are in the field causes.
const causesSection = "Causes"

// docs/problems.md has each row of the table of kinds, with its first example.
func TestProblemReference(t *testing.T) {
	var sections []string
	rows := map[string][]health.Kind{}
	for _, k := range health.Kinds() {
		if rows[k.Section] == nil {
			sections = append(sections, k.Section)
		}
		rows[k.Section] = append(rows[k.Section], k)
	}
	var index, body strings.Builder
	examples := examplesByKind()
	for _, section := range sections {
		fmt.Fprintf(&body, "\n## %s\n", section)
		var links []string
		for _, k := range rows[section] {
			if len(examples[k.Name]) == 0 {
				t.Fatalf("%s is missing in exampleProblems", k.Name)
			}
			links = append(links, fmt.Sprintf("[%#q](#%[1]s)", k.Name))
			body.WriteString(kindSection(k, examples[k.Name][0]))
		}
		slices.Sort(links)
		anchor := strings.NewReplacer(" ", "-", ",", "").Replace(strings.ToLower(section))
		fmt.Fprintf(&index, "| [%s](#%s) | %s |\n", section, anchor, strings.Join(links, ", "))
	}
	introduction, err := os.ReadFile("testdata/problems.md.in")
	if err != nil {
		t.Fatal(err)
	}
	checkGenerated(t, "../../docs/problems.md", string(introduction)+index.String()+body.String(), "run make docs")
}

func kindSection(k health.Kind, example *metasrvpb.Problem) string {
	var severities []string
	for _, s := range k.Severities {
		severities = append(severities, "`"+severityName(s)+"`")
	}
	metric := "no"
	if k.InMetric {
		metric = "yes"
	}
	// The message has a line for each step, so that the page needs little scrolling.
	lines := []string{example.Text}
	if example.Description != "" {
		lines = []string{example.Description}
	}
	for _, step := range example.Steps {
		lines = append(lines, strings.TrimSuffix("- "+step.Advice+": "+step.Command, ": "))
	}
	return fmt.Sprintf("\n### %#q\n\n%s\n\n- **Severity:** %s. **Metric:** %s.\n- **Runbook:** %s\n\n```text\n%s\n```\n",
		k.Name, k.Meaning, strings.Join(severities, " or "), metric, k.Runbook, strings.Join(lines, "\n"))
}

func severityName(s metasrvpb.ProblemSeverity) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "PROBLEM_SEVERITY_"))
}

// checkGenerated compares a file with want. With -update, it writes the file first.
func checkGenerated(t *testing.T, file, want, remedy string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(got), want); diff != "" {
		t.Errorf("%s is out of date: %s\n%s", file, remedy, diff)
	}
}
