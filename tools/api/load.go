package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// listedPackage is a package in the output of go list.
type listedPackage struct {
	ImportPath, Name, Dir string
	GoFiles               []string
	ImportMap             map[string]string
	DepOnly               bool
	Module                struct{ Path string }
}

// isPublic reports whether another module can import p.
func (p listedPackage) isPublic() bool {
	return p.Name != "main" && len(p.GoFiles) > 0 && !strings.Contains(p.ImportPath+"/", "/internal/")
}

// topDir returns the first element of p's path in its module, or "" for the module's root.
func (p listedPackage) topDir() string {
	dir, _, _ := strings.Cut(strings.TrimPrefix(p.ImportPath+"/", p.Module.Path+"/"), "/")
	return dir
}

// dependencyCache has the checked packages from outside the repository, by folder. The versions of
// the repository share most of them.
type dependencyCache map[string]*types.Package

// loader type-checks the declarations of packages. Unlike go/packages, it neither compiles the
// dependencies nor checks function bodies, so it is fast without a build cache.
type loader struct {
	files *token.FileSet
	cache dependencyCache
	// The keys of the maps are import paths.
	listed  map[string]listedPackage
	checked map[string]*types.Package
	// public has an entry for each package of the repository. The value is its isPublic.
	public map[string]bool
}

// load returns the API of the repository in dir.
func load(dir string, cache dependencyCache) (*api, error) {
	l := &loader{
		files: token.NewFileSet(), cache: cache, listed: map[string]listedPackage{}, public: map[string]bool{},
		checked: map[string]*types.Package{"unsafe": types.Unsafe},
	}
	for _, module := range modules {
		if err := l.list(filepath.Join(dir, module)); err != nil {
			return nil, err
		}
	}
	for path, public := range l.public {
		if !public {
			continue
		}
		if _, err := l.check(path); err != nil {
			return nil, err
		}
	}
	a := &api{merged: types.NewPackage("", "merged"), grpcTypes: map[string]bool{}, restricted: map[string]bool{}}
	for path, public := range l.public {
		if public && !slices.Contains(extensibleDirs, l.listed[path].topDir()) {
			a.restricted[path] = true
		}
		if pkg := l.checked[path]; pkg != nil {
			a.add(l.files, pkg, public)
		}
	}
	return a, nil
}

// list finds the packages of the module in dir, and their dependencies.
func (l *loader) list(dir string) error {
	cmd := exec.Command("go", "list", "-C", dir, "-deps", "-json=ImportPath,Name,Dir,GoFiles,ImportMap,DepOnly,Module", "./...")
	cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0"), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("list the packages in %s: %w", dir, err)
	}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return fmt.Errorf("decode the packages in %s: %w", dir, err)
		}
		l.listed[p.ImportPath] = p
		if !p.DepOnly {
			l.public[p.ImportPath] = p.isPublic()
		}
	}
	return nil
}

// check type-checks the package at path and its imports, and caches the results.
func (l *loader) check(path string) (*types.Package, error) {
	if pkg := l.checked[path]; pkg != nil {
		return pkg, nil
	}
	listed := l.listed[path]
	if pkg := l.cache[listed.Dir]; pkg != nil && l.hasSameImports(pkg) {
		l.checked[path] = pkg
		return pkg, nil
	}
	var files []*ast.File
	for _, name := range listed.GoFiles {
		file, err := parser.ParseFile(l.files, filepath.Join(listed.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	config := types.Config{IgnoreFuncBodies: true, Importer: importerFunc(func(path string) (*types.Package, error) {
		return l.check(cmp.Or(listed.ImportMap[path], path))
	})}
	pkg, err := config.Check(path, l.files, files, nil)
	if err != nil {
		return nil, err
	}
	l.checked[path] = pkg
	if _, inRepository := l.public[path]; !inRepository {
		l.cache[listed.Dir] = pkg
	}
	return pkg, nil
}

// hasSameImports reports whether a cached package imports the versions of packages that l uses.
func (l *loader) hasSameImports(pkg *types.Package) bool {
	for _, imported := range pkg.Imports() {
		if own, err := l.check(imported.Path()); err != nil || own != imported {
			return false
		}
	}
	return true
}

type importerFunc func(path string) (*types.Package, error)

// Import implements types.Importer.
func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }
