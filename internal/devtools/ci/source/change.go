package source

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// Unaffected is the distance of what a change can't affect.
const Unaffected = 1000

// TestsSuffix turns the folder of a package into the name of its tests, as in go list -test.
const TestsSuffix = ".test"

// Change is a set of changed files in a tree.
type Change struct {
	files []string
	// distances has the affected packages, and their tests.
	distances map[string]int
}

// ReadChange reads a file with the path of one changed file in each line. Paths begin at the root
// of the repository.
func (t Tree) ReadChange(list string) (*Change, error) {
	text, err := os.ReadFile(list)
	if err != nil {
		return nil, err
	}
	var files []string
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		file := strings.TrimSpace(line)
		if file == "" {
			continue
		}
		if file = path.Clean(file); !fs.ValidPath(file) || strings.ContainsRune(file, 0) {
			return nil, fmt.Errorf("%s: %q is not a path from the root of the repository, in UTF-8", list, file)
		}
		files = append(files, file)
	}
	return t.Change(files), nil
}

// Change finds the packages that the given files affect. The files may have been deleted.
func (t Tree) Change(files []string) *Change {
	c := &Change{files: files, distances: map[string]int{}}
	var queue []string
	reach := func(name string, distance int) {
		if _, seen := c.distances[name]; !seen {
			c.distances[name] = distance
			queue = append(queue, name)
		}
	}
	for _, file := range files {
		reach(t.ownerOf(file), 0)
	}
	importers := map[string][]string{}
	for dir, p := range t {
		if slices.ContainsFunc(p.inputs, c.Touches) {
			reach(dir+TestsSuffix, 0)
		}
		for _, imported := range p.imports {
			importers[imported] = append(importers[imported], dir)
		}
		for _, imported := range p.testImports {
			importers[imported] = append(importers[imported], dir+TestsSuffix)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		for _, importer := range importers[queue[0]] {
			reach(importer, c.distances[queue[0]]+1)
		}
	}
	for dir := range t {
		for _, name := range []string{dir, dir + TestsSuffix} {
			if _, seen := c.distances[name]; !seen {
				c.distances[name] = Unaffected
			}
		}
		c.distances[dir+TestsSuffix] = min(c.distances[dir+TestsSuffix], c.distances[dir])
	}
	return c
}

// ownerOf returns the package or the tests that a file belongs to. The tests of the root package
// read all documents. Other files belong to the nearest package, which may embed them.
func (t Tree) ownerOf(file string) string {
	if dir, _, ok := strings.Cut(file, "/testdata/"); ok {
		return dir + TestsSuffix
	}
	dir := path.Dir(file)
	switch {
	case strings.HasSuffix(file, "_test.go"):
		return dir + TestsSuffix
	case path.Ext(file) == ".go":
		return dir
	}
	for dir != "." && t[dir] == nil {
		dir = path.Dir(dir)
	}
	if dir == "." || path.Ext(file) == ".md" {
		return "." + TestsSuffix
	}
	return dir
}

// Distance returns the smallest number of imports between the change and an input: a package, its
// tests, or another file or folder. It is 0 if the input itself has changed.
func (c *Change) Distance(input string) int {
	if distance, ok := c.distances[input]; ok {
		return distance
	}
	if c.Touches(input) {
		return 0
	}
	return Unaffected
}

// Affects reports whether the change reaches an input of Distance.
func (c *Change) Affects(input string) bool { return c.Distance(input) < Unaffected }

// Touches reports whether a pattern of path.Match matches a changed file, or a folder above it.
func (c *Change) Touches(pattern string) bool {
	return slices.ContainsFunc(c.files, func(file string) bool { return isWithin(file, pattern) })
}

// TouchesCode is like Touches, but ignores documents.
func (c *Change) TouchesCode(pattern string) bool {
	return slices.ContainsFunc(c.files, func(file string) bool { return path.Ext(file) != ".md" && isWithin(file, pattern) })
}

// isWithin reports whether a pattern of path.Match matches a file, or a folder above it.
func isWithin(file, pattern string) bool {
	for ; file != "." && file != "/"; file = path.Dir(file) {
		if matches, _ := path.Match(pattern, file); matches {
			return true
		}
	}
	return false
}

// AffectsEverything reports whether the protocol, a library or the commands of the build have
// changed.
func (c *Change) AffectsEverything() bool {
	return slices.ContainsFunc([]string{"proto", "go.*", "examples/*/go.*", "Makefile", ".ci"}, c.TouchesCode)
}
