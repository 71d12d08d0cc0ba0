package health

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The examples of the rows are in cmd/metactl, whose tests also check their commands.

func hasRow(name string) bool {
	return slices.ContainsFunc(Kinds(), func(k Kind) bool { return k.Name == name })
}

func TestRowsAreComplete(t *testing.T) {
	validName := regexp.MustCompile(`^[a-z]+(_[a-z]+)*$`)
	seen := map[string]bool{}
	for _, k := range Kinds() {
		for mistake, found := range map[string]bool{
			"has an invalid name":                  !validName.MatchString(k.Name),
			"has two rows":                         seen[k.Name],
			"has no section":                       k.Section == "",
			"has no severity":                      len(k.Severities) == 0,
			"has an unknown severity":              slices.Contains(k.Severities, metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_UNSPECIFIED),
			"needs a meaning that ends with a dot": !strings.HasSuffix(k.Meaning, "."),
			"has a meaning of several sentences":   strings.Contains(k.Meaning, ". "),
			"needs a runbook that ends with a dot": !strings.HasSuffix(k.Runbook, "."),
		} {
			if found {
				t.Errorf("kinds.txt: %s %s", k.Name, mistake)
			}
		}
		seen[k.Name] = true
	}
}

func TestInvalidLinesOfTheTableAreRefused(t *testing.T) {
	for _, text := range []string{
		"kind: a\nmeening: A.",
		"kind: a\nmetric: true",
		"kind: a\nmeaning: A.\nmeaning: B.",
		"kind: a\nrunbook: A\nsecond line.",
		"meaning: A.",
	} {
		t.Run(text, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("the text was accepted")
				}
			}()
			mustParseKinds(text)
		})
	}
}

// Each name that the package passes to rowOf has a row, and only a row gives a problem its kind
// and its severity.
func TestNamesOfKindsHaveRows(t *testing.T) {
	// encoding.go and legacy.go read what other members send, and start_times.go needs only keys.
	mayBypassRows := []string{"kinds.go", "encoding.go", "legacy.go", "start_times.go"}
	files := sourceFiles(t)
	constants := constantsOfKinds(files)
	for constant, name := range constants {
		if !hasRow(name) {
			t.Errorf("%s: kinds.txt has no row %q", constant, name)
		}
	}
	for file, syntax := range files {
		if slices.Contains(mayBypassRows, file) {
			continue
		}
		for node := range ast.Preorder(syntax) {
			if setsKindOrSeverity(node) {
				t.Errorf("%s sets the kind or the severity of a problem: use rowOf and severityIf", file)
			}
			call, isCall := node.(*ast.CallExpr)
			if !isCall || identifier(call.Fun) != "rowOf" {
				continue
			}
			if index, isIndex := call.Args[0].(*ast.IndexExpr); isIndex && identifier(index.X) == "kindOfCause" {
				continue // see TestEachCauseHasARow
			}
			if name := stringLiteral(call.Args[0]); !hasRow(name) && constants[identifier(call.Args[0])] == "" {
				t.Errorf("%s: rowOf needs a constant with a row in kinds.txt, and has %q", file, name)
			}
		}
	}
}

func TestEachCauseHasARow(t *testing.T) {
	for cause := nodehealth.StorageFails; cause <= nodehealth.StorageSlow; cause++ {
		if !hasRow(kindOfCause[cause]) {
			t.Errorf("cause %d has the kind %q, which has no row", cause, kindOfCause[cause])
		}
	}
}

func TestOnlySeveritiesOfTheRowApply(t *testing.T) {
	if got := Rehearsal().severityIf(true, severityUnavailable).severity; got != severityNotice {
		t.Errorf("the severity is %v", got)
	}
}

// A member of a later release may report a kind that this release doesn't know.
func TestKindWithoutARowIsKept(t *testing.T) {
	sent := &metasrvpb.Problem{Kind: "from_the_future", Severity: severityUnavailable, Text: "something new"}
	status := Evaluate(Cluster{Leader: &metasrvpb.StatusResponse{LeaderReady: true, Problems: []*metasrvpb.Problem{sent}}})
	if status.State != Unavailable {
		t.Errorf("the state is %s", status.State)
	}
	if got := status.Details[0]; got.Kind() != sent.Kind || got.String() != sent.Text {
		t.Errorf("the problem is %s: %s", got.Kind(), got)
	}
}

// Other parts of the repository name only kinds of the table. Alerts name only kinds of the metric.
func TestListsOfKindsElsewhere(t *testing.T) {
	const (
		quoted    = `"(\w+)"`
		inAlert   = `["|](\w+)`
		selectors = `metasrv_cluster_problem\{[^}]*?kind[=!~]+("[^"]*")|if eq \$labels\.kind ([^}]*)`
	)
	for _, list := range []struct {
		file string
		// lists matches the lists of the file in its groups, and name matches a kind in a list.
		lists, name string
		inMetric    bool
	}{
		{"../../console/incident.go", `switch p\.GetKind\(\) \{\s+case (.*):|GetKind\(\) == ("\w+")`, quoted, false},
		{"../../server/internal/recorder/problems.go", `var kindsWithOwnEvents = (.*)`, quoted, false},
		{"../../examples/tsdb/internal/nodefault/nodefault.go", `(?m)^\t\t\{"[\w ]+", ("\w+"),`, quoted, false},
		{"../../deploy/prometheus/metasrv.rules.yaml", selectors, inAlert, true},
		{"../../deploy/prometheus/metasrv.test.yaml", selectors, inAlert, true},
		{"../../deploy/helm/metasrv/files/metasrv.rules.yaml", selectors, inAlert, true},
	} {
		text, err := os.ReadFile(list.file)
		if err != nil {
			t.Fatal(err)
		}
		var lists []string
		for _, found := range regexp.MustCompile(list.lists).FindAllStringSubmatch(string(text), -1) {
			lists = append(lists, found[1:]...)
		}
		names := regexp.MustCompile(list.name).FindAllStringSubmatch(strings.Join(lists, " "), -1)
		if len(names) == 0 {
			t.Errorf("%s has no list of kinds", list.file)
		}
		for _, found := range names {
			if name := found[1]; !hasRow(name) {
				t.Errorf("%s: kinds.txt has no row %q", list.file, name)
			} else if list.inMetric && !rowOf(name).InMetric {
				t.Errorf("%s: the metric never has the kind %q", list.file, name)
			}
		}
	}
}

// sourceFiles returns the package's files without tests, by their names.
func sourceFiles(t *testing.T) map[string]*ast.File {
	t.Helper()
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]*ast.File{}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		if files[name], err = parser.ParseFile(token.NewFileSet(), name, nil, 0); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// constantsOfKinds returns the value of each string constant whose name begins with "kind".
func constantsOfKinds(files map[string]*ast.File) map[string]string {
	constants := map[string]string{}
	for _, file := range files {
		for node := range ast.Preorder(file) {
			spec, isSpec := node.(*ast.ValueSpec)
			if !isSpec || len(spec.Values) != 1 {
				continue
			}
			if name := spec.Names[0].Name; strings.HasPrefix(strings.ToLower(name), "kind") && stringLiteral(spec.Values[0]) != "" {
				constants[name] = stringLiteral(spec.Values[0])
			}
		}
	}
	return constants
}

func setsKindOrSeverity(node ast.Node) bool {
	isField := func(e ast.Expr) bool { return identifier(e) == "kind" || identifier(e) == "severity" }
	switch node := node.(type) {
	case *ast.KeyValueExpr:
		return isField(node.Key)
	case *ast.AssignStmt:
		return slices.ContainsFunc(node.Lhs, func(e ast.Expr) bool {
			selector, isSelector := e.(*ast.SelectorExpr)
			return isSelector && isField(selector.Sel)
		})
	}
	return false
}

// identifier returns the name of e, or "" if e is no identifier.
func identifier(e ast.Expr) string {
	if id, is := e.(*ast.Ident); is {
		return id.Name
	}
	return ""
}

// stringLiteral returns the value of e, or "" if e is no string literal.
func stringLiteral(e ast.Expr) string {
	literal, is := e.(*ast.BasicLit)
	if !is {
		return ""
	}
	value, _ := strconv.Unquote(literal.Value)
	return value
}
