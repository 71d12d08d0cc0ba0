package main

import (
	"fmt"
	"maps"
	"os"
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
	checkGenerated(t, "testdata/problems.golden", want.String())
}

func severityName(s metasrvpb.ProblemSeverity) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "PROBLEM_SEVERITY_"))
}

// checkGenerated compares a file with want. With -update, it writes the file first.
func checkGenerated(t *testing.T, file, want string) {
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
		t.Errorf("%s is out of date: run make docs\n%s", file, diff)
	}
}
