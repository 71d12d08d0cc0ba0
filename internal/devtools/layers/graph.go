package layers

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const rootPackage = "github.com/metasrv/metasrv"

// Graph has the packages of the repository by their folder, and the third-party packages that they
// link by their import path. It omits the standard library.
type Graph map[string]Package

// Package is a node of a Graph.
type Package struct {
	// Summary is the first sentence of the package comment.
	Summary string
	// OnlyTests is true if the package has only test files.
	OnlyTests bool
	// Imports and TestImports name packages as the keys of a Graph do.
	Imports, TestImports []string
}

// Load runs go list -deps in each module below root. It reads all folders, so that go test doesn't
// reuse a result after a file has changed.
func Load(root string) (Graph, error) {
	g := Graph{}
	err := filepath.WalkDir(root, func(path string, file fs.DirEntry, err error) error {
		switch {
		case err != nil || path == root:
			return err
		case file.IsDir() && (strings.HasPrefix(file.Name(), ".") || file.Name() == "testdata" || file.Name() == "bin"):
			return fs.SkipDir
		case file.Name() == "go.mod":
			return g.addModule(filepath.Dir(path))
		}
		return nil
	})
	return g, err
}

func (g Graph) addModule(dir string) error {
	var stderr bytes.Buffer
	cmd := exec.Command("go", "list", "-C", dir, "-deps", "-json=ImportPath,Doc,GoFiles,Imports,TestImports,XTestImports", "./...")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("go list in %s: %w: %s", dir, err, &stderr)
	}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var listed struct {
			ImportPath, Doc                             string
			GoFiles, Imports, TestImports, XTestImports []string
		}
		if err := decoder.Decode(&listed); err != nil {
			return fmt.Errorf("go list in %s: %w", dir, err)
		}
		if key, ok := keyOf(listed.ImportPath); ok {
			g[key] = Package{
				Summary:   listed.Doc,
				OnlyTests: len(listed.GoFiles) == 0,
				// Two modules may use different versions of a library.
				Imports:     union(g[key].Imports, keysOf(listed.Imports)),
				TestImports: union(keysOf(listed.TestImports), keysOf(listed.XTestImports)),
			}
		}
	}
	return nil
}

// keyOf returns the key of a package in a Graph, or false for the standard library.
func keyOf(importPath string) (string, bool) {
	if importPath == rootPackage {
		return ".", true
	}
	key, own := strings.CutPrefix(importPath, rootPackage+"/")
	return key, own || isThirdParty(key)
}

func keysOf(importPaths []string) (keys []string) {
	for _, importPath := range importPaths {
		if key, ok := keyOf(importPath); ok {
			keys = append(keys, key)
		}
	}
	return keys
}

func union(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

func isThirdParty(pkg string) bool {
	host, _, _ := strings.Cut(pkg, "/")
	return pkg != "." && strings.Contains(host, ".")
}

// own returns the sorted packages of the repository.
func (g Graph) own() (packages []string) {
	for pkg := range g {
		if !isThirdParty(pkg) {
			packages = append(packages, pkg)
		}
	}
	slices.Sort(packages)
	return packages
}

// shortestChain returns the imports that lead from a package to a matching package, or "".
func (g Graph) shortestChain(from string, matches func(pkg string) bool) string {
	chains := map[string]string{from: from}
	for queue := []string{from}; len(queue) > 0; queue = queue[1:] {
		for _, next := range g[queue[0]].Imports {
			if _, seen := chains[next]; seen {
				continue
			}
			chains[next] = chains[queue[0]] + " -> " + next
			if matches(next) {
				return chains[next]
			}
			queue = append(queue, next)
		}
	}
	return ""
}
