// Purity is a linter that finds nondeterminism in the code that applies raft commands. It reports
// what standard linters miss: goroutines, channels, map iteration and floating-point arithmetic.
// .golangci.yml checks imports and calls of package time.
//
//	bin/purity -test=false ./...
//
// To exempt a line that is in fact deterministic, put a comment with the reason above it:
//
//	//purity:allow every option is held to the same rule, and the error names none
package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/singlechecker"
)

var (
	// purePackages matches the packages in which every file must be deterministic. .golangci.yml
	// has the same list.
	purePackages = regexp.MustCompile(`^github\.com/metasrv/metasrv/` +
		`(catalog|router|kv|lock|config|auth|internal/watermark|raftfsm/machine|scheduler/decision)(/|$)`)
	// mixedPackages matches the packages in which only the files that match pureFiles must be
	// deterministic.
	mixedPackages = regexp.MustCompile(`^github\.com/metasrv/metasrv/` +
		`(heartbeat|procedure|audit|internal/events|internal/quota|internal/timers|internal/stops)(/|$)`)
	pureFiles = regexp.MustCompile(`^(apply|applier|record|keys|kind)`)
)

var analyzer = &analysis.Analyzer{Name: "purity", Doc: "hold apply code to state in, changes out", Run: run}

func main() { singlechecker.Main(analyzer) }

func run(pass *analysis.Pass) (any, error) {
	for _, file := range pass.Files {
		name := filepath.Base(pass.Fset.Position(file.Pos()).Filename)
		if !mustBeDeterministic(pass.Pkg.Path(), name) || ast.IsGenerated(file) {
			continue
		}
		excused := exemptLines(pass.Fset, file)
		ast.Inspect(file, func(n ast.Node) bool {
			if why := nondeterminismReason(pass.TypesInfo, n); why != "" && !excused[pass.Fset.Position(n.Pos()).Line] {
				pass.Reportf(n.Pos(), "apply code is pure: %s", why)
			}
			return true
		})
	}
	return nil, nil
}

// exemptLines returns the numbers of the lines that a "purity:allow REASON" comment exempts.
func exemptLines(fset *token.FileSet, file *ast.File) map[int]bool {
	lines := map[int]bool{}
	for _, group := range file.Comments {
		for _, c := range group.List {
			if reason, ok := strings.CutPrefix(c.Text, "//purity:allow "); ok && strings.TrimSpace(reason) != "" {
				lines[fset.Position(c.End()).Line+1] = true
			}
		}
	}
	return lines
}

func mustBeDeterministic(pkg, file string) bool {
	switch {
	case strings.HasSuffix(file, "_test.go"):
		return false
	case purePackages.MatchString(pkg):
		return true
	}
	return mixedPackages.MatchString(pkg) && pureFiles.MatchString(file)
}

// nondeterminismReason returns why the AST node n may be nondeterministic, or "".
func nondeterminismReason(info *types.Info, n ast.Node) string {
	switch n := n.(type) {
	case *ast.GoStmt:
		return "no goroutines"
	case *ast.SelectStmt:
		return "no select"
	case *ast.SendStmt:
		return "no channels"
	case *ast.RangeStmt:
		if _, ok := underlyingType(info, n.X).(*types.Map); ok {
			return "the order of a map is random; range over slices.Sorted(maps.Keys(m))"
		}
	case *ast.BinaryExpr:
		if isArithmetic(n.Op) && isFloat(underlyingType(info, n)) {
			return "no arithmetic on floats"
		}
	}
	return ""
}

func underlyingType(info *types.Info, e ast.Expr) types.Type {
	if t := info.TypeOf(e); t != nil {
		return t.Underlying()
	}
	return nil
}

func isArithmetic(op token.Token) bool {
	return op == token.ADD || op == token.SUB || op == token.MUL || op == token.QUO
}

func isFloat(t types.Type) bool {
	b, ok := t.(*types.Basic)
	return ok && b.Info()&types.IsFloat != 0 && b.Info()&types.IsUntyped == 0
}
