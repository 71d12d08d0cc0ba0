package source

import (
	"fmt"
	"go/ast"
	"go/types"
	"path"
	"regexp"
	"slices"
)

// Suite is a set of tests, named like the make target that runs it. Each test is in one suite.
type Suite string

// The suites. A marker of package suite, or else defaultSuites, chooses the suite of a test.
const (
	Unit        Suite = "test"
	E2E         Suite = "e2e"
	SlowE2E     Suite = "slow-e2e"
	Scenarios   Suite = "scenarios"
	Simulations Suite = "simulations"
	TSDB        Suite = "tsdb-tests"
)

var markers = map[string]Suite{"suite.E2E": E2E, "suite.SlowE2E": SlowE2E, "suite.Simulation": Simulations}

// processTests is the package whose TestMain skips all tests with -short.
const processTests = "cmd/metasrv/e2e"

// defaultSuites has the suites of tests without a marker, by their file or a folder above it. The
// first row that matches counts. Other tests are in Unit.
var defaultSuites = []struct {
	suite    Suite
	patterns []string
}{
	{Unit, []string{"examples/tsdb/cmd", "examples/tsdb/store/released_test.go"}},
	{Scenarios, []string{"cmd/metasrv/sim", "server/regionsim"}},
	// These tests run members or datanodes in real time.
	{E2E, []string{processTests, "deploy/controller"}},
	{E2E, []string{"examples/tsdb/datanode", "examples/tsdb/frontend/*.go", "examples/tsdb/frontend/cluster", "examples/tsdb/platform"}},
	{E2E, []string{"bench"}}, // it links the client of etcd, which takes long to compile
	{TSDB, []string{"examples/tsdb"}},
}

func defaultSuiteOf(file string) Suite {
	for _, row := range defaultSuites {
		if slices.ContainsFunc(row.patterns, func(pattern string) bool { return isWithin(file, pattern) }) {
			return row.suite
		}
	}
	return Unit
}

// Test is a test, a fuzz target or an example.
type Test struct {
	Name, File string
	Suite      Suite
	// Marked is true if the test has a marker or is in processTests. -short skips it then.
	Marked bool
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)(\P{Ll}|$)`)

func testsOf(file string, parsed *ast.File) (tests []Test, err error) {
	for _, decl := range parsed.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok {
			continue
		}
		test := Test{Name: f.Name.Name, File: file, Suite: markerOf(f)}
		test.Marked = test.Suite != Unit
		if f.Recv != nil || test.Name == "TestMain" || !testName.MatchString(test.Name) {
			if test.Marked {
				return nil, fmt.Errorf("%s is not a test: move its marker of package suite to the tests that call it", test.Name)
			}
			continue
		}
		if !test.Marked {
			test.Suite = defaultSuiteOf(file)
			test.Marked = path.Dir(file) == processTests
		}
		tests = append(tests, test)
	}
	return tests, nil
}

// markerOf returns the suite whose marker a function calls, or Unit.
func markerOf(f *ast.FuncDecl) Suite {
	for node := range ast.Preorder(f) {
		if call, ok := node.(*ast.CallExpr); ok && markers[calledName(call)] != "" {
			return markers[calledName(call)]
		}
	}
	return Unit
}

func calledName(call *ast.CallExpr) string { return types.ExprString(call.Fun) }
