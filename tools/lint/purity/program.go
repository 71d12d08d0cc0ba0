package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

const (
	module       = "github.com/metasrv/metasrv"
	statePackage = module + "/raftfsm/state"
)

// purePackages must be deterministic as a whole. "a/..." includes the packages below a. An applier
// in any other package needs no entry.
var purePackages = []string{
	"audit", "auth/...", "catalog/...", "config/...", "kv/...", "lock/...", "procedure/...", "router/...",
	"heartbeat/internal/registry", "internal/events", "internal/quota", "internal/stops", "internal/watermark",
	"raftfsm/machine/...", "scheduler/decision/...", "client/datanode/internal/leader",
}

// code is a file, a function, a closure or the declaration of a variable.
type code struct {
	node ast.Node
	info *types.Info
	// path names the code, after the functions by which an applier reaches it.
	path string
}

// program is an index of the module's source code.
type program struct {
	fset         *token.FileSet
	appliers     []code
	pureFiles    []code
	declarations map[types.Object]code
	namedTypes   []*types.Named
	exempt       map[line]bool
}

type line struct {
	file   string
	number int
}

func load(dir string, patterns []string) (*program, error) {
	p := &program{fset: token.NewFileSet(), declarations: map[types.Object]code{}, exempt: map[line]bool{}}
	roots, err := packages.Load(&packages.Config{Dir: dir, Fset: p.fset, Mode: packages.LoadAllSyntax}, patterns...)
	if err != nil {
		return nil, err
	}
	for pkg := range packages.Postorder(roots) {
		if len(pkg.Errors) > 0 {
			return nil, pkg.Errors[0]
		}
		for _, file := range pkg.Syntax {
			if isWithin(pkg.PkgPath, module) && !ast.IsGenerated(file) {
				p.addFile(pkg, file)
			}
		}
	}
	if len(p.appliers) == 0 {
		return nil, fmt.Errorf("no function in %q takes a Tx of %s", patterns, statePackage)
	}
	return p, nil
}

func isWithin(pkg, tree string) bool { return pkg == tree || strings.HasPrefix(pkg, tree+"/") }

func isPure(pkg string) bool {
	return slices.ContainsFunc(purePackages, func(pattern string) bool {
		root, isTree := strings.CutSuffix(module+"/"+pattern, "/...")
		return pkg == root || isTree && isWithin(pkg, root)
	})
}

func (p *program) addFile(pkg *packages.Package, file *ast.File) {
	info := pkg.TypesInfo
	if isPure(pkg.PkgPath) {
		p.pureFiles = append(p.pureFiles, code{file, info, "package " + pkg.Name})
	}
	p.addExemptions(file)
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.FuncDecl:
			function, c := info.Defs[node.Name], code{node, info, pkg.Name + "." + node.Name.Name}
			p.declarations[function] = c
			if isApplier(function.Type()) {
				p.appliers = append(p.appliers, c)
			}
		case *ast.FuncLit:
			if isApplier(info.TypeOf(node)) {
				p.appliers = append(p.appliers, code{node, info, "a closure in " + pkg.Name})
			}
		case *ast.ValueSpec:
			for _, name := range node.Names {
				if variable, ok := info.Defs[name].(*types.Var); ok && variable.Parent() == pkg.Types.Scope() {
					p.declarations[variable] = code{node, info, pkg.Name + "." + name.Name}
				}
			}
		case *ast.TypeSpec:
			if named, ok := info.TypeOf(node.Name).(*types.Named); ok {
				p.namedTypes = append(p.namedTypes, named)
			}
		}
	}
}

// addExemptions records the lines that a "purity:allow REASON" comment exempts.
func (p *program) addExemptions(file *ast.File) {
	for _, group := range file.Comments {
		for _, c := range group.List {
			if reason, ok := strings.CutPrefix(c.Text, "//purity:allow "); ok && strings.TrimSpace(reason) != "" {
				at := p.fset.Position(c.End())
				p.exempt[line{at.Filename, at.Line + 1}] = true
			}
		}
	}
}

// isApplier reports whether a function takes a state.Tx, or builds appliers. Functions that build
// appliers count because they name the callbacks that the appliers run.
func isApplier(function types.Type) bool {
	signature := function.(*types.Signature)
	return hasStateType(signature.Params(), "Tx") || hasStateType(signature.Results(), "Applier")
}

// hasStateType reports whether a variable has the named type of package state, or a slice of it.
func hasStateType(variables *types.Tuple, name string) bool {
	for v := range variables.Variables() {
		if strings.TrimPrefix(types.Unalias(v.Type()).String(), "[]") == statePackage+"."+name {
			return true
		}
	}
	return false
}

// applyCode returns the appliers and all code that they reach, each by its shortest path.
func (p *program) applyCode() []code {
	reached := slices.Clone(p.appliers)
	seen := map[types.Object]bool{}
	for i := 0; i < len(reached); i++ {
		from := reached[i]
		for node := range ast.Preorder(from.node) {
			name, ok := node.(*ast.Ident)
			if !ok || seen[from.info.Uses[name]] {
				continue
			}
			seen[from.info.Uses[name]] = true
			for _, target := range p.targetsOf(from.info.Uses[name]) {
				if to, ok := p.declarations[target]; ok {
					to.path = from.path + " -> " + to.path
					reached = append(reached, to)
				}
			}
		}
	}
	return reached
}

// targetsOf returns the implementations of a method of an interface, or else the object itself.
func (p *program) targetsOf(used types.Object) (targets []types.Object) {
	function, ok := used.(*types.Func)
	if !ok || function.Pkg() == nil || !isWithin(function.Pkg().Path(), module) {
		return []types.Object{used}
	}
	receiver := function.Signature().Recv()
	if receiver == nil || !types.IsInterface(receiver.Type()) {
		return []types.Object{function.Origin()}
	}
	for _, named := range p.namedTypes {
		found, _, _ := types.LookupFieldOrMethod(named, true, function.Pkg(), function.Name())
		method, ok := found.(*types.Func)
		// A generic type counts by the name of the method, because its type arguments are unknown.
		if ok && (named.TypeParams().Len() > 0 || types.AssignableTo(types.NewPointer(named), receiver.Type())) {
			targets = append(targets, method.Origin())
		}
	}
	return targets
}
