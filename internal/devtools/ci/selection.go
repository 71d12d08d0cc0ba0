package main

import (
	"cmp"
	"hash/crc32"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

const (
	// allSuites selects every test.
	allSuites source.Suite = "all"
	// unmarked selects the tests without a marker, for runs with -short.
	unmarked source.Suite = "unmarked"
)

// A sample has at most samplePackages packages, and sampleTests tests of each. These limits keep
// the race detector within the budget of its stage.
const (
	samplePackages = 4
	sampleTests    = 12
)

// fixedSample has the packages of the sample for a change that affects everything. Their goroutines
// share the most state. Packages with changed files displace them.
var fixedSample = []string{"client/datanode", "heartbeat", "raftfsm", "server"}

// selection is a list of packages with the tests to run.
type selection []selectedPackage

type selectedPackage struct {
	*source.Package
	selected []source.Test
}

// selectSuite returns the tests of a suite. The packages with the most tests come first, because
// go test starts packages in the given order.
func selectSuite(tree source.Tree, suite source.Suite, modules, patterns []string) (s selection) {
	for _, p := range tree {
		inModules := slices.ContainsFunc(modules, func(module string) bool { return path.Clean(module) == p.Module })
		named := slices.ContainsFunc(patterns, func(pattern string) bool { return matches(p, pattern) })
		tests := slices.DeleteFunc(slices.Clone(p.Tests), func(t source.Test) bool { return !isIn(t, suite) })
		if inModules && named && len(tests) > 0 {
			s = append(s, selectedPackage{p, tests})
		}
	}
	slices.SortFunc(s, func(a, b selectedPackage) int {
		return cmp.Or(len(b.selected)-len(a.selected), cmp.Compare(a.Dir, b.Dir))
	})
	return s
}

func isIn(t source.Test, suite source.Suite) bool {
	return suite == t.Suite || suite == allSuites || suite == unmarked && !t.Marked
}

// matches reports whether a pattern such as ./client/... names the package in its module.
func matches(p *source.Package, pattern string) bool {
	dir, recursive := strings.CutSuffix(pattern, "/...")
	dir = path.Join(p.Module, dir)
	return p.Dir == dir || recursive && (dir == "." || strings.HasPrefix(p.Dir, dir+"/"))
}

func (s selection) filter(keep func(selectedPackage) bool) selection {
	return slices.DeleteFunc(slices.Clone(s), func(p selectedPackage) bool { return !keep(p) })
}

func (s selection) ofModule(module string) selection {
	return s.filter(func(p selectedPackage) bool { return p.Module == module })
}

func (s selection) count() (tests int) {
	for _, p := range s {
		tests += len(p.selected)
	}
	return tests
}

func (p selectedPackage) distance(change *source.Change) int {
	return change.Distance(p.Dir + source.TestsSuffix)
}

func (s selection) affectedBy(change *source.Change) selection {
	if change.AffectsEverything() {
		return s
	}
	return s.filter(func(p selectedPackage) bool { return change.Affects(p.Dir + source.TestsSuffix) })
}

// sample returns some tests of the packages that are nearest to a change. The tests in changed
// files, and in the test files of changed files, come first.
func (s selection) sample(change *source.Change) selection {
	everything := change.AffectsEverything()
	s = s.filter(func(p selectedPackage) bool {
		return !everything || change.Touches(path.Join(p.Dir, "*.go")) || slices.Contains(fixedSample, p.Dir)
	})
	slices.SortStableFunc(s, func(a, b selectedPackage) int { return a.distance(change) - b.distance(change) })
	s = s[:min(samplePackages, len(s))]
	// The checksum spreads the sample over the files, and changes it little when tests are added.
	rank := func(t source.Test) int64 {
		sum := int64(crc32.ChecksumIEEE([]byte(t.Name)))
		dir, name := path.Split(strings.TrimSuffix(t.File, "_test.go") + ".go")
		if change.Touches(t.File) || change.Touches(dir+name) || change.Touches(dir+"internal/*/"+name) {
			return -sum
		}
		return sum
	}
	for i, p := range s {
		tests := slices.SortedFunc(slices.Values(p.selected), func(a, b source.Test) int { return cmp.Compare(rank(a), rank(b)) })
		s[i].selected = tests[:min(sampleTests, len(tests))]
	}
	return s
}

// skippedNames returns the names of the other tests in the selected packages. A name that is
// selected in one package can't be skipped in another, because -skip applies to all of them.
func (s selection) skippedNames() []string {
	names := map[string]bool{}
	for _, p := range s {
		for _, t := range p.Tests {
			names[t.Name] = true
		}
	}
	for _, p := range s {
		for _, t := range p.selected {
			delete(names, t.Name)
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// arguments returns the arguments of go test for the packages of one module. They leave -run to the
// caller, and extend a -skip among the caller's flags.
func (s selection) arguments(flags []string) (args []string) {
	for _, p := range s {
		args = append(args, path.Join(source.ImportPrefix, p.Dir))
	}
	skip := "-skip=^(" + strings.Join(s.skippedNames(), "|") + ")$"
	var others []string
	for i := 0; i < len(flags); i++ {
		switch pattern, joined := strings.CutPrefix(flags[i], "-skip="); {
		case joined:
			skip += "|" + pattern
		case flags[i] == "-skip" && i+1 < len(flags):
			i++
			skip += "|" + flags[i]
		default:
			others = append(others, flags[i])
		}
	}
	return slices.Concat(args, []string{skip}, others)
}
