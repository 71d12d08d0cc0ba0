package model

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// packageDirs has the folders of the packages that README.md names.
var packageDirs = map[string]string{
	"leader":     "..",
	"datanode":   "../../..",
	"replicated": "../../../replicated",
	"client":     "../../../..",
	"router":     "../../../../../router",
}

var (
	stepPattern     = regexp.MustCompile(`(?m)^inline ([A-Z]\w+)\(`)
	stepRowPattern  = regexp.MustCompile("(?m)^\\| `(\\w+)` \\|")
	functionPattern = regexp.MustCompile("`([a-z]+(?:\\.\\w+)+)`")
)

// stepTable returns the section of README.md that maps the steps to functions.
func stepTable(t *testing.T) string {
	t.Helper()
	_, section, found := strings.Cut(readFile(t, "README.md"), "\n## Steps\n")
	if !found {
		t.Fatal("README.md has no section Steps")
	}
	section, _, _ = strings.Cut(section, "\n## ")
	return section
}

func TestReadmeHasEachStep(t *testing.T) {
	got := slices.Sorted(slices.Values(submatches(stepRowPattern, stepTable(t))))
	want := slices.Sorted(slices.Values(submatches(stepPattern, readFile(t, modelFile))))
	if !slices.Equal(got, want) {
		t.Errorf("README.md has the steps\n%v\nbut %s has\n%v", got, modelFile, want)
	}
}

func TestReadmeNamesExistingFunctions(t *testing.T) {
	var declared []string
	for pkg, dir := range packageDirs {
		for _, name := range functionsIn(t, dir) {
			declared = append(declared, pkg+"."+name)
		}
	}
	for _, name := range submatches(functionPattern, stepTable(t)) {
		if !slices.Contains(declared, name) {
			t.Errorf("README.md names %s, which doesn't exist", name)
		}
	}
}

func TestReadmeHasTheBoundsOfEachSearch(t *testing.T) {
	readme := readFile(t, "README.md")
	for _, s := range searches {
		if row := "| " + s.name + " | `" + s.bounds + "` |"; !strings.Contains(readme, row) {
			t.Errorf("README.md lacks the row %s", row)
		}
	}
}

// functionsIn returns the functions of a package, and its methods as "Type.method".
func functionsIn(t *testing.T, dir string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if function, ok := decl.(*ast.FuncDecl); ok {
				names = append(names, qualifiedName(function))
			}
		}
	}
	return names
}

func qualifiedName(function *ast.FuncDecl) string {
	if function.Recv != nil {
		for node := range ast.Preorder(function.Recv.List[0].Type) {
			if receiver, ok := node.(*ast.Ident); ok {
				return receiver.Name + "." + function.Name.Name
			}
		}
	}
	return function.Name.Name
}
