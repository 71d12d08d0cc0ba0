package layers

import (
	"fmt"
	"slices"
)

// Check returns a message for each import that breaks the table, for each package in no layer, and
// for each name in the table that matches nothing.
func (t *Table) Check(g Graph) []string {
	c := &checker{table: t, graph: g, entries: map[string]*entry{}}
	for pkg := range g {
		c.entries[pkg] = t.entryOf(pkg)
	}
	for _, pkg := range g.own() {
		if c.entries[pkg] == nil {
			c.reportf("%s is in no layer: add it to a row", pkg)
			continue
		}
		c.checkImports(pkg)
		c.checkLinks(pkg)
		c.checkTests(pkg)
	}
	c.checkStaleNames()
	return c.problems
}

type checker struct {
	table    *Table
	graph    Graph
	entries  map[string]*entry // by package
	problems []string
}

func (c *checker) reportf(format string, args ...any) {
	c.problems = append(c.problems, fmt.Sprintf(format, args...))
}

// covers reports whether a rule names a package or its layer.
func (c *checker) covers(rule []string, pkg string) bool {
	e := c.entries[pkg]
	return slices.ContainsFunc(rule, func(name string) bool {
		return name == pkg || e != nil && name == e.layer.name || name == thirdParty && isThirdParty(pkg)
	})
}

func (c *checker) checkImports(pkg string) {
	from := c.entries[pkg]
	for _, imported := range c.graph[pkg].Imports {
		to := c.entries[imported]
		switch {
		case to == nil || to == from:
		case to.layer != from.layer && !c.covers(from.layer.imports, imported):
			c.reportf("%s may not import %s: %s -> %s", from.layer.name, to.layer.name, pkg, imported)
		case to.line >= from.line:
			c.reportf("the row in line %d may import only earlier rows: %s -> %s", from.line, pkg, imported)
		}
	}
}

func (c *checker) checkLinks(pkg string) {
	l := c.entries[pkg].layer
	for _, name := range l.never {
		isForbidden := func(linked string) bool { return c.covers([]string{name}, linked) }
		if chain := c.graph.shortestChain(pkg, isForbidden); chain != "" {
			c.reportf("%s must never link %s: %s", l.name, name, chain)
		}
	}
}

func (c *checker) checkTests(pkg string) {
	l := c.entries[pkg].layer
	for _, imported := range c.graph[pkg].TestImports {
		to := c.table.entryOf(imported) // the graph lacks libraries that only tests import
		if to == nil {
			continue
		}
		if c.covers(l.testsNever, imported) || to.layer.isLibrary && !slices.Contains(l.imports, to.layer.name) {
			c.reportf("the tests of %s may not import %s: %s -> %s", l.name, to.layer.name, pkg, imported)
		}
	}
}

func (c *checker) checkStaleNames() {
	used := map[*entry]bool{}
	for _, e := range c.entries {
		used[e] = true
	}
	for _, e := range c.table.entries {
		if !used[e] {
			c.reportf("%s in line %d places no package: remove it", e.text, e.line)
		}
	}
	for _, l := range c.table.layers {
		for _, name := range slices.Concat(l.imports, l.never, l.testsNever) {
			if _, isPackage := c.graph[name]; !isPackage && !c.table.hasLayer(name) && name != thirdParty {
				c.reportf("a rule of %s names %s, which is neither a layer nor a package", l.name, name)
			}
		}
	}
}
