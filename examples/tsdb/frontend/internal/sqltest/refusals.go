package sqltest

import (
	_ "embed"
	"regexp"
)

//go:embed refusals.txt
var refusals string

// Refusal is a kind of argument that may be refused, because the release is wrong for some data.
type Refusal struct {
	pattern *regexp.Regexp
	// Witness is a query of this kind that the release answers wrongly.
	Witness string
}

// Refusals returns the entries of refusals.txt.
func Refusals() (list []Refusal) {
	for _, m := range regexp.MustCompile(`(?m)^(.+)\n  (.+)$`).FindAllStringSubmatch(refusals, -1) {
		list = append(list, Refusal{regexp.MustCompile(m[1]), m[2]})
	}
	return list
}

// Allows reports whether the query may fail with err.
func (r Refusal) Allows(query string, err error) bool {
	return err != nil && r.pattern.MatchString(query+" => "+err.Error())
}
