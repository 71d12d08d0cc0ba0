package syntax

import (
	"regexp"
	"strings"
)

// ExpressionsPartition is the name of the partition into which RewritePartitions puts the
// expressions of PARTITION ON COLUMNS.
const ExpressionsPartition = "PARTITION ON COLUMNS"

var (
	createPattern    = regexp.MustCompile(`(?is)^(?:\s|/\*.*?\*/|(?:#|--\s)[^\n]*\n)*create\b`)
	onColumnsPattern = regexp.MustCompile(`(?i)\bPARTITION\s+ON\s+COLUMNS\s*(\([^()]*\))\s*\(`)
	boundListPattern = regexp.MustCompile(`(?i)\bVALUES\s+LESS\s+THAN\s*(\([^()]*,[^()]*\)|\(\s*\([^()]*,[^()]*\)\s*\))`)
	maxValuePattern  = regexp.MustCompile(`(?i)\bMAXVALUE\b`)
)

// RewritePartitions rewrites the partition clauses that the parser doesn't know, in the first
// statement of text. A second call changes nothing.
//
//	LESS THAN (1, MAXVALUE)   LESS THAN (((1, `MAXVALUE`)))
//	ON COLUMNS (a) (x, y)     BY RANGE COLUMNS (a) (PARTITION `…` VALUES LESS THAN ((x, y)))
func RewritePartitions(text string) string {
	if !createPattern.MatchString(text) {
		return text
	}
	code, _, _ := strings.Cut(maskTokens(text), ";")
	if m := onColumnsPattern.FindStringSubmatchIndex(code); m != nil {
		return rewriteOnColumns(text, code, m)
	}
	var out strings.Builder
	at := 0
	replace := func(from, to int, with string) {
		out.WriteString(text[at:from] + with)
		at = to
	}
	for _, m := range boundListPattern.FindAllStringSubmatchIndex(code, -1) {
		from, to, opening, closing := m[2], m[3], "", ""
		if strings.Count(code[from:to], "(") == 1 {
			opening, closing = "((", "))"
		}
		replace(from, from, opening)
		for _, word := range maxValuePattern.FindAllStringIndex(code[from:to], -1) {
			replace(from+word[0], from+word[1], "`MAXVALUE`")
		}
		replace(to, to, closing)
	}
	return out.String() + text[at:]
}

// rewriteOnColumns rewrites the match m of onColumnsPattern. The list of expressions may be empty,
// or end with a comma.
func rewriteOnColumns(text, code string, m []int) string {
	end := strings.LastIndexByte(code, ')')
	if end < m[1] {
		return text
	}
	list := text[m[1]:][:len(strings.TrimSuffix(strings.TrimRight(code[m[1]:end], " \t\r\n"), ","))]
	if list == "" {
		list = "TRUE"
	}
	return text[:m[0]] + "PARTITION BY RANGE COLUMNS " + text[m[2]:m[3]] +
		" (PARTITION `" + ExpressionsPartition + "` VALUES LESS THAN ((" + list + "))" + text[end:]
}

// maskTokens overwrites comments with spaces, and strings and quoted names with question marks.
func maskTokens(text string) string {
	return tokenPattern.ReplaceAllStringFunc(text, func(token string) string {
		if strings.ContainsAny(token[:1], "/#-") {
			return strings.Repeat(" ", len(token))
		}
		return strings.Repeat("?", len(token))
	})
}
