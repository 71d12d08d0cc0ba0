package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"

	"golang.org/x/tools/go/types/typeutil"
)

// impurePackages says why apply code may not use a package, or the packages below it.
var impurePackages = map[string]string{
	"math/rand":    "random numbers come in with the command",
	"crypto/rand":  "random numbers come in with the command",
	"hash/maphash": "maphash has another seed in each process",
	"os":           "no I/O",
	"io/fs":        "no I/O",
	"net":          "no I/O",
	"syscall":      "no I/O",
	"log":          "return an error, the caller logs",
	"runtime":      "members differ in their runtime",
	"unsafe":       "no package unsafe",
}

// clockNames has the names in package time that depend on the machine's clock or time zone.
var clockNames = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Local"}

const randomMapOrder = "the order of a map is random; range over slices.Sorted(maps.Keys(m))"

// check returns one message for each line of apply code that may be nondeterministic.
func (p *program) check() (findings []string) {
	reported := map[line]bool{}
	for _, c := range slices.Concat(p.applyCode(), p.pureFiles) {
		sorted := map[ast.Node]bool{}
		for node := range ast.Preorder(c.node) {
			if call, ok := node.(*ast.CallExpr); ok && calls(c.info, call, "slices", "Sorted") {
				sorted[call.Args[0]] = true
			}
			why := nondeterminismReason(c.info, node)
			if why == "" || why == randomMapOrder && sorted[node] {
				continue
			}
			at := p.fset.Position(node.Pos())
			if l := (line{at.Filename, at.Line}); !p.exempt[l] && !reported[l] {
				reported[l] = true
				findings = append(findings, fmt.Sprintf("%s: apply code is pure: %s (%s)", at, why, c.path))
			}
		}
	}
	slices.Sort(findings)
	return findings
}

// nondeterminismReason returns why the AST node n may be nondeterministic, or "".
func nondeterminismReason(info *types.Info, n ast.Node) string {
	switch n := n.(type) {
	case *ast.Ident:
		return reasonAgainstUse(info.Uses[n])
	case *ast.ImportSpec:
		return reasonAgainstPackage(info.PkgNameOf(n).Imported())
	case *ast.GoStmt:
		return "no goroutines"
	case *ast.SelectStmt:
		return "no select"
	case *ast.SendStmt:
		return "no channels"
	case *ast.UnaryExpr:
		if n.Op == token.ARROW {
			return "no channels"
		}
	case *ast.AssignStmt:
		if n.Tok != token.ASSIGN && n.Tok != token.DEFINE && isFloat(underlyingType(info, n.Lhs[0])) {
			return "no arithmetic on floats"
		}
	case *ast.RangeStmt:
		if _, ok := underlyingType(info, n.X).(*types.Map); ok {
			return randomMapOrder
		}
	case *ast.CallExpr:
		if calls(info, n, "maps", "All", "Keys", "Values") {
			return randomMapOrder
		}
	case *ast.BinaryExpr:
		if isArithmetic(n.Op) && isFloat(underlyingType(info, n)) {
			return "no arithmetic on floats"
		}
	}
	return ""
}

// calls reports whether call invokes one of the named functions of the package pkg.
func calls(info *types.Info, call *ast.CallExpr, pkg string, names ...string) bool {
	callee := typeutil.StaticCallee(info, call)
	return callee != nil && callee.Pkg().Path() == pkg && slices.Contains(names, callee.Name())
}

func reasonAgainstUse(used types.Object) string {
	if used == nil || used.Pkg() == nil {
		return ""
	}
	pkg := used.Pkg()
	if pkg.Path() == "time" && used.Parent() == pkg.Scope() && slices.Contains(clockNames, used.Name()) {
		return "time comes in with the command"
	}
	if pkg.Path() == "unicode" {
		return "the tables of package unicode change with Go; use internal/printable"
	}
	return reasonAgainstPackage(pkg)
}

func reasonAgainstPackage(pkg *types.Package) string {
	for tree, why := range impurePackages {
		if isWithin(pkg.Path(), tree) {
			return why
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
