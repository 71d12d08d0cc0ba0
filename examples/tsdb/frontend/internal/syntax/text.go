package syntax

import (
	"regexp"
	"strings"
)

var (
	// tokenPattern matches comments, quoted names, and strings with the type before them, if any.
	tokenPattern = regexp.MustCompile(`(?is)/\*.*?\*/|(?:#|--\s)[^\n]*|` + "`[^`]*`" +
		`|"(?:\\.|[^"\\])*"|(?:\.\w+\s*|\b(?:date|time|timestamp)\s*)?'(?:\\.|[^'\\])*'`)
	typedLiteralPattern = regexp.MustCompile(`^(\w+)\s*('.*')$`)
	queryPattern        = regexp.MustCompile(`(?is)^(?:[\s(]|/\*.*?\*/|(?:#|--\s)[^\n]*\n)*(?:select|with|explain)\b`)
	wildcardEscapes     = strings.NewReplacer(`\\`, `\\`, `\_`, `\\_`, `\%`, `\\%`)
)

// KeepLiterals rewrites the literals of which the parser would lose a part: the backslash in '\_'
// and '\%', and the type in DATE '2026-01-31'. A second call changes nothing.
func KeepLiterals(text string) string {
	isQuery := queryPattern.MatchString(text)
	if !isQuery && !strings.Contains(text, `\_`) && !strings.Contains(text, `\%`) {
		return text
	}
	return tokenPattern.ReplaceAllStringFunc(text, func(token string) string {
		switch {
		case token[0] == '\'' || token[0] == '"':
			return wildcardEscapes.Replace(token)
		case isQuery:
			return typedLiteralPattern.ReplaceAllString(token, "$1($2)")
		}
		return token
	})
}

var (
	// unparsedPattern matches the quantifier of a comparison, or a name that is not ASCII.
	unparsedPattern = regexp.MustCompile(`(?i)[<=>]\s*(any|some|all)\s*\(|(?-i)((?:[\w$]*[\x{80}-\x{FFFC}])+[\w$]*)`)
	// insertedPattern matches what MakeParsable writes for them.
	insertedPattern = regexp.MustCompile("/\\*\\*/`([^` ]+)(?: `\\^|`)")
)

// MakeParsable rewrites syntax of MySQL that the parser rejects. A second call changes nothing.
//
//	höhe              /**/`höhe`
//	> ALL (SELECT …)  > /**/`ALL `^ (SELECT …)
func MakeParsable(text string) string {
	var out strings.Builder
	at := 0
	for _, m := range unparsedPattern.FindAllStringSubmatchIndex(maskTokens(text), -1) {
		from, to, closing := m[4], m[5], "`"
		if from < 0 {
			from, to, closing = m[2], m[3], " `^"
		} else if strings.HasSuffix(text[:from], "@") {
			continue // the parser has no such variables, not even in quotes
		}
		out.WriteString(text[at:from] + "/**/`" + text[from:to] + closing)
		at = to
	}
	return out.String() + text[at:]
}

// asWritten undoes MakeParsable, for the name of a result column.
func asWritten(text string) string { return insertedPattern.ReplaceAllString(text, "$1") }
