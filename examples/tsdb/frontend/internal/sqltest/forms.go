// Package sqltest has the tables and the queries of the differential test against MariaDB.
package sqltest

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"
)

// Case is a query whose answer is compared. The order of its rows counts if it ends with a LIMIT.
type Case struct {
	Query string
	// MayRefuse is true if an error that says what to write is as good as the answer.
	MayRefuse bool
}

//go:embed forms.txt
var forms string

var edgeValues = []string{
	"NULL", "TRUE", "0", "1", "-1", "2", "200", "2147483648", "9223372036854775807", "-9223372036854775808",
	"18446744073709551615", "20240229", "20240229123456", "0.3", "0.5", "-2.5", "1767225600.125", "12345678901234567890.12",
	"(2 / 3)", "0e0", "2.5e0", "-0.3e0", "5e9", "1e-20", "1e300",
	"''", "' '", "'abc'", "'ABC '", "'héllo wörld ✓'", "'2'", "'-1.5'", "'12abc'", "'1e2'", `'a_c%\\'''`, "x'41'", "x'ff00'",
	"'2024-02-29'", "'2023-02-29'", "'2024-12-31 23:59:59.999999'", "'2021-01-03T04:05:06'", "'1969-12-31 23:59:59'",
	"'9999-12-31 23:59:59'", "'0000-00-00'", "'24-1-2'", "'12:34:56'", "'-100:00:00.5'", "CAST('-25:34:56' AS TIME)",
	`'{"a": 1, "b": [2.5, "é"], "c d": true, "e": null}'`,
}

var (
	choicePattern    = regexp.MustCompile(`<([^<>]*\|[^<>]*)>`)
	statementPattern = regexp.MustCompile(`^(SELECT|WITH|REPLACE|SHOW) `)
	argumentPattern  = regexp.MustCompile(`\{([^{}]*)\}`)
)

// Forms returns the typical calls of all functions, and each with every edge value and column.
func Forms() (cases []Case) {
	for line := range strings.SplitSeq(forms, "\n") {
		if line != "" && line[0] != '#' {
			cases = appendForm(cases, line)
		}
	}
	for _, r := range Refusals() {
		cases = append(cases, Case{r.Witness, true})
	}
	return slices.DeleteFunc(cases, func(c Case) bool { return c.MayRefuse && unspecified.MatchString(c.Query) })
}

func appendForm(cases []Case, form string) []Case {
	if m := choicePattern.FindStringSubmatch(form); m != nil {
		for choice := range strings.SplitSeq(m[1], "|") {
			cases = appendForm(cases, strings.Replace(form, m[0], choice, 1))
		}
		return cases
	}
	typical := func(text string) string { return argumentPattern.ReplaceAllString(text, "$1") }
	sources := []string{""}
	if !statementPattern.MatchString(form) {
		// A refusal of an extreme value must not hide the answers for the ordinary ones.
		form, sources = "SELECT "+form, []string{" FROM edge WHERE id <= 4 ORDER BY id LIMIT 4", " FROM edge WHERE id = 5", " FROM edge WHERE id = 6"}
	}
	cases = append(cases, Case{Query: typical(form)})
	for _, at := range argumentPattern.FindAllStringIndex(form, -1) {
		before, after := typical(form[:at[0]]), typical(form[at[1]:])
		for _, value := range edgeValues {
			cases = append(cases, Case{before + value + after, true})
		}
		for _, column := range edgeColumns {
			for _, source := range sources {
				cases = append(cases, Case{before + column + after + source, true})
			}
		}
	}
	return cases
}
