package health

import (
	"slices"
	"strings"

	"github.com/metasrv/metasrv/internal/mention"
)

// restoredCopy precedes the nodes of another cluster in a description. They have the same ids as
// the nodes of this cluster, but other names.
const restoredCopy = "a restored copy of this cluster"

// withNodeNames returns the problems with the names of nodes in their descriptions and their
// advice. Commands and subjects have only ids.
func withNodeNames(problems []Problem, names mention.NodeNames) (named []Problem) {
	addToOwnNodes := func(text string) string {
		own, _, _ := strings.Cut(text, restoredCopy)
		return names.AddTo(own) + text[len(own):]
	}
	for _, p := range problems {
		p.text = addToOwnNodes(p.text)
		p.description = addToOwnNodes(p.description)
		p.steps = slices.Clone(p.steps)
		for i, s := range p.steps {
			p.steps[i].advice = names.AddTo(s.advice)
		}
		named = append(named, p)
	}
	return named
}
