package sqltest

import (
	"cmp"
	_ "embed"
	"math/rand/v2"
	"regexp"
	"strings"
)

//go:embed grammar.txt
var grammar string

type generator struct {
	rand  *rand.Rand
	rules map[string][]string
}

func newGenerator(seed uint64) generator {
	g := generator{rand.New(rand.NewPCG(seed, 0)), map[string][]string{}}
	var name string
	for line := range strings.SplitSeq(grammar, "\n") {
		if alternative, ok := strings.CutPrefix(line, "  "); ok {
			g.rules[name] = append(g.rules[name], alternative)
		} else {
			name = line
		}
	}
	return g
}

var rulePattern = regexp.MustCompile(`(\w\.)?(\$[a-z_]+)`)

func (g generator) pick(choices []string) string { return choices[g.rand.IntN(len(choices))] }

func (g generator) expand(text string) string {
	text = choicePattern.ReplaceAllStringFunc(text, func(choices string) string {
		return g.pick(strings.Split(choices[1:len(choices)-1], "|"))
	})
	return rulePattern.ReplaceAllStringFunc(text, func(reference string) string {
		m := rulePattern.FindStringSubmatch(reference)
		return strings.ReplaceAll(g.expand(g.pick(g.rules[m[2]])), "@", cmp.Or(m[1], "@"))
	})
}

// Random returns time-series queries, each of which has only one right answer.
func Random(seed uint64, count int) []Case {
	g, cases := newGenerator(seed), make([]Case, count)
	for i := range cases {
		cases[i].Query = strings.NewReplacer("@", "", "SAME", g.expand("$table")).Replace(g.expand("$query"))
	}
	return cases
}
