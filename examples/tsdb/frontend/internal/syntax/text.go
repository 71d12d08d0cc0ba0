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
