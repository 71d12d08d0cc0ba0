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
	"strings"
)

// listedPackage is a package in the output of go list.
type listedPackage struct {
	ImportPath, Name, Dir string
	GoFiles               []string
	ImportMap             map[string]string
	DepOnly               bool
}

// loader type-checks the declarations of packages. Unlike go/packages, it neither compiles the
// dependencies nor checks function bodies, so it is fast without a build cache.
type loader struct {
	files *token.FileSet
	// The keys of the maps are import paths.
	listed  map[string]listedPackage
	checked map[string]*types.Package
	// public has an entry for each package of the repository. The value is false for main and
	// internal packages.
	public map[string]bool
}

// load returns the API of the repository in dir.
func load(dir string) (*api, error) {
	l := &loader{
		files: token.NewFileSet(), listed: map[string]listedPackage{}, public: map[string]bool{},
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
	a := &api{merged: types.NewPackage("", "merged"), grpcTypes: map[string]bool{}}
	for path, public := range l.public {
		if pkg := l.checked[path]; pkg != nil {
			a.add(l.files, pkg, public)
		}
	}
	return a, nil
}

// list finds the packages of the module in dir, and their dependencies.
func (l *loader) list(dir string) error {
	cmd := exec.Command("go", "list", "-C", dir, "-deps", "-json=ImportPath,Name,Dir,GoFiles,ImportMap,DepOnly", "./...")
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
			l.public[p.ImportPath] = p.Name != "main" && !strings.Contains(p.ImportPath+"/", "/internal/")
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
	if err == nil {
		l.checked[path] = pkg
	}
	return pkg, err
}

type importerFunc func(path string) (*types.Package, error)

// Import implements types.Importer.
func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }
