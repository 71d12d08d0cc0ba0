package expr

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/dlclark/regexp2/v2"
	"github.com/dolthub/vitess/go/mysql"
)

// These limit the backtracking in one text, like MySQL's regexp_time_limit and regexp_stack_limit.
const (
	regexpTimeout    = 3 * time.Second
	regexpStackSlots = 1 << 20
)

var errRegexpLimit = mysql.NewSQLError(erRegexpTimeout, "HY000", "the regular expression backtracks too much: avoid nested repetitions")

// regular defines a function of a text and a regular expression. The optional argument at
// flagsIndex has the flags.
func regular(params string, flagsIndex int, result func(*Call) shape, eval func(*Call) Value) definition {
	return definition{params, result, func(c *Call) Value {
		source, flags := c.text(1), c.bytes(flagsIndex)
		switch {
		case c.texts.kind == kindBytes && (c.args[0].kind == kindText || c.args[1].kind == kindText):
			return c.refuse("of text and a binary string", "use CAST(… AS CHAR)")
		case source == "" || source[0] == '{':
			return c.refuse("with a pattern that is empty or starts with {", `use ^ or \{`)
		case strings.Trim(flags, "cimnu") != "":
			return c.refuse("with these flags", "use c, i, m, n or u")
		case strings.HasSuffix(c.texts.collation.Name(), "_ci"):
			flags = "i" + flags
		}
		if key := [2]string{flags, source}; key != c.patternKey {
			translated, err := translateRegexp(source, flags)
			if !c.reserve(bytesPerNode * int64(len(translated))) {
				return nil
			}
			if err == nil {
				c.pattern, err = regexp2.Compile(translated, regexp2.OptionMaintainCaptureOrder(), regexp2.OptionMaxBacktrackingStackSize(regexpStackSlots))
			}
			if err != nil {
				return c.refuse("with this pattern", fmt.Sprintf("%.200s", err))
			}
			c.patternKey, c.pattern.MatchTimeout = key, regexpTimeout
		}
		return eval(c)
	}}
}

// eachMatch visits one occurrence from the position start on, or each occurrence for 0.
func (c *Call) eachMatch(text []rune, start, occurrence int64, visit func(regexp2.MatchView)) {
	if start < 1 || start > int64(len(text))+1 {
		c.refuse("from a position outside the text", "test the position with CHAR_LENGTH")
		return
	}
	count, began := int64(0), time.Now()
	err := c.pattern.FindRunesMatches(text, int(start-1), func(m regexp2.MatchView) bool {
		if count++; count >= occurrence {
			visit(m)
		}
		if count > 1 && time.Since(began) > regexpTimeout {
			c.fail(errRegexpLimit)
		}
		return c.err == nil && (occurrence == 0 || count < occurrence)
	})
	if err != nil {
		c.fail(errRegexpLimit)
	}
}

// match returns the positions at which an occurrence starts and ends in argument 0, or nil.
func (c *Call) match(start, occurrence int64) (bounds []int64) {
	text, skipped := []rune(c.text(0)), int64(0)
	if c.name == "regexp_instr" && start > 1 && start <= int64(len(text)) { // only here ^ matches at the position
		text, skipped, start = text[start-1:], start-1, 1
	}
	c.eachMatch(text, start, max(1, occurrence), func(m regexp2.MatchView) {
		index, length, _ := m.GroupRange(0)
		bounds = []int64{skipped + int64(index+1), skipped + int64(index+length+1)}
	})
	return bounds
}

func regexpSubstring(c *Call) Value {
	if m := c.match(c.intOr(2, 1), c.smallInt(3)); m != nil {
		return substring(c.text(0), m[0], m[1]-m[0])
	}
	return nil
}

func regexpPosition(c *Call) Value {
	if m := c.match(c.intOr(2, 1), c.smallInt(3)); m != nil {
		return m[truth(c.int(4) != 0)]
	}
	return 0
}

var replacementToken = regexp.MustCompile(`(?s)\\.?|\$\{\w+\}|\$\d*|[^\\$]+`)

func regexpReplace(c *Call) Value {
	text, tokens, end := []rune(c.text(0)), replacementToken.FindAllString(c.text(2), -1), 0
	if len(text) == 0 {
		return ""
	}
	var replaced []byte
	c.eachMatch(text, c.intOr(3, 1), c.smallInt(4), func(m regexp2.MatchView) {
		index, length, _ := m.GroupRange(0)
		replaced, end = append(replaced, string(text[end:index])...), index+length
		for i := 0; i < len(tokens) && c.reserve(2*int64(len(replaced))); i++ {
			replaced = append(replaced, c.expand(tokens[i], text, m)...)
		}
	})
	return string(replaced) + string(text[end:])
}

// expand returns the text for a token of a replacement. With fewer than ten groups, $10 is the
// first group and a zero.
func (c *Call) expand(token string, text []rune, m regexp2.MatchView) string {
	name, isGroup := strings.CutPrefix(token, "$")
	if !isGroup {
		return strings.TrimPrefix(token, `\`)
	}
	for len(name) > 1 && atoi(name) >= m.GroupCount() {
		name = name[:min(len(name)-1, 9)]
	}
	group := atoi(name)
	if strings.HasPrefix(name, "{") {
		group = c.pattern.GroupNumberFromName(strings.Trim(name, "{}"))
	}
	if name == "" || group < 0 || group >= m.GroupCount() {
		c.refuse("with "+token+" in the replacement", "use the number of a group")
	} else if index, length, ok := m.GroupRange(group); ok {
		return string(text[index:][:length]) + token[1+len(name):]
	}
	return token[1+len(name):]
}
