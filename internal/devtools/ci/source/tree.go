// Package source reads the tests and the imports of all modules of the repository, and finds what a
// change can affect. It parses files and ignores build tags, so it needs no build.
package source

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// ImportPrefix is the import path of the root of the repository.
const ImportPrefix = "github.com/metasrv/metasrv"

// Tree has the packages of the repository by folder. All paths begin at its root.
type Tree map[string]*Package

// Package is a folder with Go files.
type Package struct {
	// Dir is the folder of the package, and Module the folder of its go.mod.
	Dir, Module string
	Tests       []Test
	// imports and testImports have the folders of imported packages of the repository.
	imports, testImports []string
	// inputs has patterns for the files outside of Dir that the tests name.
	inputs []string
}

// Read parses the Go files of a repository.
func Read(root fs.FS) (Tree, error) {
	tree := Tree{}
	err := fs.WalkDir(root, ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || file == ".":
			return err
		case entry.IsDir() && (file == "bin" || entry.Name() == "testdata" || isHidden(entry)):
			return fs.SkipDir
		case entry.IsDir() || path.Ext(file) != ".go" || isHidden(entry):
			return nil
		}
		dir := path.Dir(file)
		if tree[dir] == nil {
			tree[dir] = &Package{Dir: dir, Module: moduleOf(root, dir)}
		}
		return tree[dir].addFile(root, file)
	})
	return tree, err
}

// isHidden reports whether the go command ignores a file or folder because of its name.
func isHidden(entry fs.DirEntry) bool { return strings.ContainsAny(entry.Name()[:1], "._") }

func moduleOf(root fs.FS, dir string) string {
	for ; dir != "."; dir = path.Dir(dir) {
		if _, err := fs.Stat(root, path.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	return dir
}

func (p *Package) addFile(root fs.FS, file string) error {
	text, err := fs.ReadFile(root, file)
	if err != nil {
		return err
	}
	isTest := strings.HasSuffix(file, "_test.go")
	mode := parser.ImportsOnly
	if isTest {
		mode = parser.SkipObjectResolution
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), file, text, mode)
	if err != nil {
		return err
	}
	if !isTest {
		p.imports = append(p.imports, importsOf(parsed)...)
		return nil
	}
	tests, err := testsOf(file, parsed)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	p.Tests = append(p.Tests, tests...)
	p.testImports = append(p.testImports, importsOf(parsed)...)
	p.inputs = append(p.inputs, inputsOf(p.Dir, parsed)...)
	return nil
}

func importsOf(file *ast.File) (dirs []string) {
	for _, spec := range file.Imports {
		if rest, ok := strings.CutPrefix(constantPath(spec.Path), ImportPrefix); ok {
			dirs = append(dirs, path.Join(".", rest))
		}
	}
	return dirs
}

// inputsOf returns the paths in a file that lead out of its folder, such as "../docs/*.md".
func inputsOf(dir string, file *ast.File) (patterns []string) {
	for node := range ast.Preorder(file) {
		if name := constantPath(node); strings.HasPrefix(name, "../") && path.Base(name) != ".." {
			patterns = append(patterns, path.Join(dir, name))
		}
	}
	return patterns
}

// constantPath returns the value of a string literal or of a call of filepath.Join. Each part that
// is not constant becomes "*".
func constantPath(node ast.Node) string {
	switch node := node.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(node.Value); err == nil {
			return text
		}
	case *ast.CallExpr:
		if calledName(node) == "filepath.Join" {
			var parts []string
			for _, arg := range node.Args {
				parts = append(parts, constantPath(arg))
			}
			// A path without any constant name would match every file.
			if joined := path.Join(parts...); strings.Trim(joined, "./*") != "" {
				return joined
			}
		}
	}
	return "*"
}
