package health

import (
	_ "embed" // for kinds.txt
	"fmt"
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Kind is a row of kinds.txt, which explains the fields. Members of other releases may send kinds
// that have no row.
type Kind struct {
	Section, Name    string
	Severities       []metasrvpb.ProblemSeverity
	InMetric         bool
	Meaning, Runbook string
}

//go:embed kinds.txt
var kindsText string

var kinds = mustParseKinds(kindsText)

// Kinds returns the rows of kinds.txt in their order. Callers must not modify them.
func Kinds() []Kind { return kinds }

// mustParseKinds panics if text has a line that it doesn't understand.
func mustParseKinds(text string) (rows []Kind) {
	var section string
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		switch last := len(rows) - 1; {
		case key == "" || strings.HasPrefix(key, "#"):
		case key == "section":
			section = value
		case key == "kind":
			rows = append(rows, Kind{Section: section, Name: value})
		case key == "severity":
			for name := range strings.FieldsSeq(strings.ToUpper(value)) {
				rows[last].Severities = append(rows[last].Severities, metasrvpb.ProblemSeverity(metasrvpb.ProblemSeverity_value["PROBLEM_SEVERITY_"+name]))
			}
		case key == "metric" && value == "yes":
			rows[last].InMetric = true
		case key == "meaning" && rows[last].Meaning == "":
			rows[last].Meaning = value
		case key == "runbook" && rows[last].Runbook == "":
			rows[last].Runbook = value
		default:
			panic("kinds.txt has an invalid line: " + line)
		}
	}
	return rows
}

// rowOf returns the row with the given name. TestNamesOfKindsHaveRows checks all calls. A missing
// row counts as degraded, so that it can't stop a member.
func rowOf(name string) Kind {
	if i := slices.IndexFunc(kinds, func(k Kind) bool { return k.Name == name }); i >= 0 {
		return kinds[i]
	}
	return Kind{Name: name, Severities: []metasrvpb.ProblemSeverity{severityDegraded}}
}

// problem returns a problem of kind k, with the first severity of k.
func (k Kind) problem(format string, args ...any) Problem {
	return Problem{kind: k.Name, severity: k.Severities[0], description: fmt.Sprintf(format, args...)}
}

// severityIf returns p with the severity s if applies is true and the row of p lists s.
func (p Problem) severityIf(applies bool, s metasrvpb.ProblemSeverity) Problem {
	if applies && slices.Contains(rowOf(p.kind).Severities, s) {
		p.severity = s
	}
	return p
}
