package expr

import (
	"regexp"
	"slices"
	"strings"
)

// locate returns the position of one argument in another, from the position start on, or 0.
func (c *Call) locate(part, whole int, start int64) int64 {
	if c.texts.kind == kindBytes && c.args[whole].kind != kindBytes {
		c.refuse("of a binary string in text", "use CAST")
	}
	if start > 1 && c.text(part) == "" {
		c.refuse("of the empty string from a position", "use CHAR_LENGTH")
	}
	needle, haystack := c.texts.weights(c.text(part)), c.texts.weights(c.text(whole))
	for i := start; i >= 1 && i <= int64(len(haystack)-len(needle)+1); i++ {
		if slices.Equal(haystack[i-1:][:len(needle)], needle) {
			return i
		}
	}
	return 0
}

func findInSet(c *Call) Value {
	if c.text(1) == "" {
		return 0
	}
	return 1 + slices.IndexFunc(strings.Split(c.text(1), ","), func(s string) bool { return c.texts.order(s, c.text(0)) == 0 })
}

// These stand for the wildcards among the weights of a pattern.
const (
	anyCharacter rune = -1 - iota
	anyCharacters
)

func like(c *Call) Value {
	source, escape := []rune(c.text(1)), c.bytes(2)
	if len(escape) > 1 {
		return c.refuse("with this ESCAPE", "use one ASCII character")
	}
	weights := c.texts.weights(c.text(1))
	pattern := weights[:0]
	for i := 0; i < len(source); i++ {
		switch {
		case source[i] == '%':
			weights[i] = anyCharacters
		case string(source[i]) == escape && i+1 < len(source):
			i++
		case source[i] == '_':
			weights[i] = anyCharacter
		}
		pattern = append(pattern, weights[i])
	}
	return matchWildcards(c.texts.weights(c.text(0)), pattern)
}

// matchWildcards backtracks only to the last "%", which is enough.
func matchWildcards(text, pattern []rune) bool {
	var retryText, retryPattern []rune
	for len(text) > 0 || len(pattern) > 0 {
		switch {
		case len(pattern) > 0 && pattern[0] == anyCharacters:
			pattern = pattern[1:]
			retryText, retryPattern = text, pattern
		case len(pattern) > 0 && len(text) > 0 && (pattern[0] == anyCharacter || pattern[0] == text[0]):
			text, pattern = text[1:], pattern[1:]
		case len(retryText) > 0:
			retryText = retryText[1:]
			text, pattern = retryText, retryPattern
		default:
			return false
		}
	}
	return true
}

// asciiClasses matches the classes that hold only ASCII in Go, and all of Unicode in MySQL.
var asciiClasses = regexp.MustCompile(`\\[wWbB]|\[:`)

// regular defines a function of a text and a regular expression. The optional argument at
// flagsIndex has the flags.
func regular(params string, flagsIndex int, result func(*Call) shape, eval func(*Call) Value) definition {
	return definition{params, result, func(c *Call) Value {
		text, source, flags := c.text(0), c.text(1), c.bytes(flagsIndex)
		switch {
		case c.texts.kind == kindBytes:
			return c.refuse("of a binary string", "use CAST(… AS CHAR)")
		case source == "" || source[0] == '{':
			return c.refuse("with a pattern that is empty or starts with {", `use ^ or \{`)
		case strings.Trim(flags, "cimn") != "":
			return c.refuse("with these flags", "use c, i, m or n")
		case characterCount(text) != int64(len(text)) && asciiClasses.MatchString(source):
			return c.refuse(`with \w, \b or [:class:] on text that is not ASCII`, `use \p{L} or a list of characters`)
		case strings.HasSuffix(text, "\n") && strings.Contains(source, "$") && !strings.Contains(flags, "m"):
			return c.refuse("with $ on text that ends with a newline", `use \z or the flag m`)
		}
		if strings.HasSuffix(c.texts.collation.Name(), "_ci") {
			flags = "i" + flags
		}
		if source = regexpFlags.Replace(flags) + source; c.pattern == nil || c.pattern.String() != source {
			var err error
			if c.pattern, err = regexp.Compile(source); err != nil {
				return c.refuse("with this pattern", "use the syntax of RE2 ("+err.Error()+")")
			}
		}
		return eval(c)
	}}
}

var regexpFlags = strings.NewReplacer("c", "(?-i)", "i", "(?i)", "m", "(?m)", "n", "(?s)")

// matches returns the submatches of one occurrence, or of all for 0. The optional argument at
// startIndex is the position to search from.
func (c *Call) matches(startIndex int, occurrence int64) [][]int {
	if c.intOr(startIndex, 1) != 1 {
		c.refuse("from a position other than 1", "use SUBSTRING")
	}
	if occurrence != 1 && c.pattern.MatchString("") && !strings.HasPrefix(c.text(1), "^") {
		c.refuse("with a pattern that matches the empty text", "use + instead of *, or start with ^")
	}
	if !c.reserve(16 * int64(c.pattern.NumSubexp()) * int64(len(c.text(0)))) {
		return nil
	}
	all := c.pattern.FindAllStringSubmatchIndex(c.text(0), -1)
	switch {
	case occurrence == 0:
		return all
	case occurrence > int64(len(all)):
		return nil
	}
	return all[max(1, occurrence)-1:][:min(1, len(all))]
}

func regexpSubstring(c *Call) Value {
	if m := c.matches(2, max(1, c.smallInt(3))); len(m) > 0 {
		return c.text(0)[m[0][0]:m[0][1]]
	}
	return nil
}

func regexpPosition(c *Call) Value {
	if m := c.matches(2, max(1, c.smallInt(3))); len(m) > 0 {
		return 1 + characterCount(c.text(0)[:m[0][truth(c.int(4) != 0)]])
	}
	return 0
}

var replacementToken = regexp.MustCompile(`\\.?|\$\d*`)

func regexpReplace(c *Call) Value {
	template := replacementToken.ReplaceAllStringFunc(c.text(2), func(token string) string {
		if token[0] == '\\' {
			return strings.ReplaceAll(token[1:], "$", "$$")
		}
		if token == "$" || atoi(token[1:]) > c.pattern.NumSubexp() {
			c.refuse("with "+token+" in the replacement", "use the number of a group")
		}
		return "${" + token[1:] + "}"
	})
	var replaced []byte
	text, end := c.text(0), 0
	for _, m := range c.matches(3, c.smallInt(4)) {
		if !c.reserve(2 * int64(len(replaced)+len(template)+strings.Count(template, "$")*(m[1]-m[0]))) {
			return nil
		}
		replaced, end = c.pattern.ExpandString(append(replaced, text[end:m[0]]...), template, text, m), m[1]
	}
	return string(replaced) + text[end:]
}
