package expr

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
	"unicode/utf8"
)

const (
	lineEnds = `\n-\r\x85\u2028\u2029`
	// maxRegexpDepth limits the nesting of groups and sets. ICU has about the same limit.
	maxRegexpDepth = 100
)

var (
	regexpToken = regexp.MustCompile(`(?s)\\Q.*?(?:\\E|$)|\\[pP]\{[^}]*\}|\\U\w{8}|\\0[0-3][0-7]{2}|\\.|\[:\^?\w+:\]|\[\^?\]?|\(\?[a-z-]+[:)]|&&|--|.`)
	regexpFlags = strings.NewReplacer("c", "(?-i)", "i", "(?i)", "m", "(?m)", "n", "(?s)", "u", "")
	// regexpClasses has the sets of ICU that regexp2 lacks.
	regexpClasses = byName(map[string]string{
		"alpha, alphabetic": `[\p{L}\p{Nl}\p{Other_Alphabetic}]`, "alnum": `[\p{L}\p{Nl}\p{Other_Alphabetic}\d]`,
		"lower, lowercase": `[\p{Ll}\p{Other_Lowercase}]`, "upper, uppercase": `[\p{Lu}\p{Other_Uppercase}]`,
		"digit": `\d`, "xdigit": `[\d\p{Hex_Digit}]`, "space": `\s`, `blank, \h`: `[\t\p{Zs}]`, `\v`: "[" + lineEnds + "]", "word": `\w`,
		"punct": `\p{P}`, "cntrl": `\p{Cc}`, "graph": `[^\s\p{Cc}]`, "print": `[^\p{Cc}\p{Zl}\p{Zp}]`, "ascii": `[\x00-\x7f]`,
	})
)

// regexpTranslator turns the syntax of ICU, which MySQL uses, into the syntax of regexp2.
type regexpTranslator struct {
	tokens []string
	err    error
}

func translateRegexp(source, flags string) (string, error) {
	t := regexpTranslator{tokens: regexpToken.FindAllString(regexpFlags.Replace(flags)+source, -1)}
	var text strings.Builder
	// In regexp2, only \n ends a line.
	replaced := map[string]string{".": "[^" + lineEnds + "]", "$": `(?=(?:\r\n|[` + lineEnds + `])?\z)`}
	if strings.Contains(flags, "u") {
		clear(replaced)
	}
	for depth := 0; len(t.tokens) > 0 && t.err == nil; {
		token := t.next(depth)
		if token[0] == '(' || token == ")" {
			depth += strings.Count(token, "(") - strings.Count(token, ")")
			enabled, _, _ := strings.Cut(token, "-")
			if strings.Contains(enabled, "i") {
				replaced["ß"] = "(?:ß|ss)"
			} else if strings.Contains(token, "i") {
				delete(replaced, "ß")
			}
			if strings.Contains(enabled, "s") {
				replaced["."] = `(?>(?=\r.)\r\n|.)`
			}
			if strings.Contains(enabled, "m") && replaced["$"] != "" {
				replaced["$"], replaced["^"] = `(?![^`+lineEnds+`])(?!(?<=\r)\n)`, `(?:\A|(?<=[`+lineEnds+`])(?!\z))`
			}
		}
		text.WriteString(cmp.Or(t.class(token, depth), replaced[token], token))
	}
	return text.String(), t.err
}

// next consumes a token, and translates it if it is the escape of one character.
func (t *regexpTranslator) next(depth int) string {
	if len(t.tokens) == 0 || depth > maxRegexpDepth {
		t.err = errors.New("a bracket is not closed, or is nested too deeply")
		return "]"
	}
	token := t.tokens[0]
	switch t.tokens = t.tokens[1:]; {
	case strings.HasPrefix(token, `\U`):
		return `\x{` + token[2:] + "}"
	case strings.HasPrefix(token, `\0`):
		return `\` + token[2:]
	case token[0] == '\\' && len(token) > 1 && (token[1] >= utf8.RuneSelf || strings.Contains("_<'gijlmoqyCEFIJKLMOTY", token[1:2])):
		return token[1:]
	}
	return token
}

// class translates the set of characters that starts with token. It returns "" for other tokens.
func (t *regexpTranslator) class(token string, depth int) string {
	switch lower := strings.ToLower(token); {
	case lower == `\h` || lower == `\v`:
		return complementIf(token != lower, regexpClasses[lower])
	case strings.HasPrefix(token, "[:") || strings.HasPrefix(lower, `\p{`):
		name := strings.TrimPrefix(strings.TrimPrefix(strings.Trim(token[2:], "^:]{}"), "Script="), "Is")
		return complementIf(token[1] == 'P' || token[2] == '^', cmp.Or(regexpClasses[strings.ToLower(name)], `\p{`+name+"}"))
	case token[0] == '[':
		if strings.HasSuffix(token, "]") && len(t.tokens) > 0 {
			return complementIf(token[1] == '^', t.set(`\]`, depth+1))
		}
		return complementIf(token == "[^", t.set("", depth+1))
	}
	return ""
}

// set translates the rest of a set, with nested sets, intersections and differences.
func (t *regexpTranslator) set(first string, depth int) string {
	var conditions, classes []string
	isAfterClass := false
	for characters, operator := []byte(first), ""; t.err == nil; {
		if len(t.tokens) > 0 && t.tokens[0] >= `\1` && t.tokens[0] <= `\9` {
			t.tokens[0] = t.tokens[0][1:] // in a set, it is the digit
		}
		token := t.next(depth)
		if class := t.class(token, depth); class != "" {
			classes, isAfterClass = append(classes, class), true
			continue
		}
		if token != "]" && (token != "&&" && token != "--" || len(characters)+len(classes) == 0) {
			if token == "^" || token == "-" && isAfterClass {
				token = `\` + token
			}
			characters, isAfterClass = append(characters, token...), false
			continue
		}
		if len(characters) > 0 {
			classes = append(classes, "["+string(characters)+"]")
		}
		union := strings.Join(classes, "|")
		if len(classes) > 1 {
			union = "(?>" + union + ")"
		}
		if union = complementIf(operator == "--", union); token == "]" {
			return "(?:" + strings.Join(conditions, "") + union + ")"
		}
		conditions, characters, classes, operator = append(conditions, "(?="+union+")"), nil, nil, token
	}
	return ""
}

func complementIf(isNegated bool, class string) string {
	if isNegated {
		return "(?:(?!" + class + `)[\s\S])`
	}
	return class
}
