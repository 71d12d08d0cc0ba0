package expr

import (
	"slices"
	"strings"
)

// locate returns the position of one argument in another, from the position start on, or 0.
func (c *Call) locate(part, whole int, start int64) int64 {
	if c.texts.kind == kindBytes && c.args[whole].kind != kindBytes {
		c.texts = stringOf(textShape, c.args[whole].shape)
	}
	if start > 1 && start <= characterCount(c.text(whole))+1 && c.text(part) == "" && c.texts.kind == kindText {
		return 1 + int64(len(substring(c.text(whole), 1, start-1))) // MySQL counts bytes here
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

func like(c *Call) Value { return c.isLike(c.text(0), c.text(1), c.bytes(2)) }

func (c *Call) isLike(text, wildcards, escape string) bool {
	if characterCount(escape) > 1 {
		c.refuse("with this ESCAPE", "use one character")
	}
	source, weights := []rune(wildcards), c.texts.weights(wildcards)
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
	return matchWildcards(c.texts.weights(text), pattern)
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
