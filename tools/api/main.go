// Command api checks that the exported Go API is compatible with the releases.
//
//	api CURRENT RELEASE...
//
// Each argument is a folder with a copy of the repository. The rules are those of
// golang.org/x/exp/apidiff, with two differences. A type may move or be renamed if an alias
// remains. Generated gRPC interfaces may gain methods. exceptions.txt lists the accepted changes.
//
// A public package that no release has must be in the folder client or proto of its module.
package main

import (
	_ "embed"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// modules lists the folders of the modules with a public API.
var modules = []string{".", "examples/tsdb"}

// extensibleDirs lists the folders of a module that may gain public packages.
var extensibleDirs = []string{"client", "proto"}

//go:embed exceptions.txt
var exceptions string

func main() {
	if err := run(os.Args[1:], exceptions, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(1)
	}
}

var (
	errIncompatible = errors.New(`the API has incompatible changes: see "The Go API" in CONTRIBUTING.md`)
	errNewPackage   = errors.New(`only client and proto may gain public packages: see "The Go API" in CONTRIBUTING.md`)
)

func run(dirs []string, exceptions string, out io.Writer) (result error) {
	if len(dirs) < 2 {
		return errors.New("usage: api CURRENT RELEASE [RELEASE...]")
	}
	cache := dependencyCache{}
	current, err := load(dirs[0], cache)
	if err != nil {
		return err
	}
	unreleased := maps.Clone(current.restricted)
	for _, dir := range dirs[1:] {
		released, err := load(dir, cache)
		if err != nil {
			return err
		}
		maps.DeleteFunc(unreleased, func(path string, _ bool) bool { return released.restricted[path] })
		name, accepted := filepath.Base(dir), 0
		for _, change := range incompatibleChanges(released, current) {
			line := name + " " + change
			if slices.Contains(strings.Split(exceptions, "\n"), line) {
				accepted++
				continue
			}
			fmt.Fprintln(out, line)
			result = errIncompatible
		}
		fmt.Fprintf(out, "compared %d exported names of %s; %d changes are in exceptions.txt\n", released.merged.Scope().Len(), name, accepted)
	}
	for _, path := range slices.Sorted(maps.Keys(unreleased)) {
		fmt.Fprintf(out, "%s is a new public package: move it below a folder named internal, or below client if other programs need it\n", path)
	}
	if len(unreleased) > 0 {
		return errors.Join(result, errNewPackage)
	}
	return result
}
