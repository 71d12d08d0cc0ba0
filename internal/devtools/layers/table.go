// Package layers checks the imports of all modules against the table in layers.txt, and generates
// docs/packages.md. Its tests do both. The table explains its own format.
package layers

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// thirdParty is the name in rules for all packages outside of the repository and of Go itself.
const thirdParty = "Third-party"

// Table has the libraries and the layers, from the bottom up.
type Table struct {
	layers  []*layer
	entries []*entry
}

// layer is a group of packages with the same rules. A library is a layer of third-party packages.
type layer struct {
	name, purpose string
	isLibrary     bool
	// The rules have names of layers and of single packages.
	imports, never, testsNever []string
}

// entry is one name or pattern in a row.
type entry struct {
	layer   *layer
	line    int
	text    string
	pattern *regexp.Regexp
}

// Parse reads a table in the format of layers.txt.
func Parse(text string) (*Table, error) {
	t := &Table{}
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		if err := t.parseLine(i+1, strings.Fields(line)); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return t, nil
}

func (t *Table) parseLine(line int, words []string) error {
	if len(words) == 0 {
		return nil
	}
	if words[0] == "layer" || words[0] == "library" {
		return t.addLayer(line, words)
	}
	if len(t.layers) == 0 {
		return errors.New("the row is in no layer")
	}
	current := t.layers[len(t.layers)-1]
	switch words[0] {
	case "imports:":
		current.imports = append(current.imports, words[1:]...)
	case "never:":
		current.never = append(current.never, words[1:]...)
	case "tests-never:":
		current.testsNever = append(current.testsNever, words[1:]...)
	default:
		t.addRow(current, line, words)
	}
	return nil
}

func (t *Table) addLayer(line int, words []string) error {
	if len(words) < 3 || !unicode.IsUpper(rune(words[1][0])) || t.hasLayer(words[1]) {
		return fmt.Errorf("a %s needs a new name with a capital letter, and text after the name", words[0])
	}
	l := &layer{name: words[1], isLibrary: words[0] == "library"}
	t.layers = append(t.layers, l)
	if l.isLibrary {
		t.addRow(l, line, words[2:])
	} else {
		l.purpose = strings.Join(words[2:], " ")
	}
	return nil
}

func (t *Table) addRow(l *layer, line int, words []string) {
	for _, word := range words {
		for _, text := range expandBraces(word) {
			t.entries = append(t.entries, &entry{layer: l, line: line, text: text, pattern: compilePattern(text)})
		}
	}
}

// expandBraces turns "a/{b,c}" into "a/b" and "a/c".
func expandBraces(word string) (names []string) {
	prefix, list, _ := strings.Cut(word, "{")
	for name := range strings.SplitSeq(strings.TrimSuffix(list, "}"), ",") {
		names = append(names, prefix+name)
	}
	return names
}

// compilePattern follows the go command: "..." matches any text, and "a/..." also matches "a".
func compilePattern(text string) *regexp.Regexp {
	text, isTree := strings.CutSuffix(text, "/...")
	expression := strings.ReplaceAll(regexp.QuoteMeta(text), `\.\.\.`, ".*")
	if isTree {
		expression += "(/.*)?"
	}
	return regexp.MustCompile("^" + expression + "$")
}

func (t *Table) hasLayer(name string) bool {
	return slices.ContainsFunc(t.layers, func(l *layer) bool { return l.name == name })
}

// entryOf returns the entry that places a package, or nil.
func (t *Table) entryOf(pkg string) (found *entry) {
	external := isThirdParty(pkg)
	for _, e := range t.entries {
		if e.text == pkg {
			return e
		}
		if e.layer.isLibrary == external && e.pattern.MatchString(pkg) {
			found = e
		}
	}
	return found
}
