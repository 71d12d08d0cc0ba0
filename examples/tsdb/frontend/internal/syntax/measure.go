package syntax

import (
	"math"
	"slices"
	"strings"
)

// The depth that a token adds, in twentieths of a level. A chain of ORs becomes a balanced tree
// after parsing.
const (
	orDepth    = 1
	levelDepth = 20
)

// tableLevels is what a join, a set operation or a WITH query counts. The time to plan a chain of
// them is at least quadratic.
const tableLevels = 50

// The bytes that parsing and planning need.
const (
	// BytesPerByte is for the copies of a statement's text.
	BytesPerByte  = 10
	bytesPerToken = 200
	bytesPerLevel = 12 << 10 // a stack grows by doubling
)

// Cost is what it takes to parse a text. Of several statements, the largest counts.
type Cost struct {
	// Depth estimates the levels of the syntax tree.
	Depth int
	// Bytes estimates the memory of the syntax tree, and StackBytes the stack that traverses it.
	Bytes, StackBytes int64
	// HidesLines is true if a comment swallows the rest of the text, whose lines end in CR.
	HidesLines bool
	// HidesOperand is true for text such as a--1. MySQL subtracts, but the parser sees a comment.
	HidesOperand bool
}

// group is the text in one pair of parentheses. Its depth is at most the sum of the longest chains.
type group struct {
	// operators is the current chain of operators, and terms the current chain of AND and OR.
	operators, terms                 int
	maxOperators, maxTerms, maxInner int
	// tables counts the links between tables.
	tables, maxInnerTables int
	// Each WHEN restarts the chain of operators at caseStart. maxBranch is the longest such chain.
	caseStart, maxBranch int
	// typings estimates how often the engine derives the type of the innermost subquery. Four times
	// count as a level. asOperand is the count if an operator follows the last subquery.
	typings, asOperand int
	// clause is the keyword of the current clause, or empty in an expression.
	clause, lastToken          string
	inSelectList, afterOperand bool
}

func (g *group) depth() int { return levelDepth + g.maxOperators + g.maxTerms + g.maxInner }

// enclose adds a group that has ended. The engine derives the type of a selected subquery twice,
// and four times if the subquery is an operand.
func (g *group) enclose(inner *group) {
	g.maxInner, g.maxInnerTables = max(g.maxInner, inner.depth()), max(g.maxInnerTables, inner.tables+inner.maxInnerTables)
	typings := min(max(1, inner.typings), math.MaxInt32/4)
	switch {
	case !g.inSelectList || inner.clause == "" || strings.EqualFold(g.lastToken, "exists") || strings.EqualFold(g.lastToken, "in"):
	case g.clause != "" && (g.lastToken == "," || strings.EqualFold(g.lastToken, "select")):
		typings, g.asOperand = 2*typings, 4*typings
	default:
		typings *= 4
	}
	g.typings = max(g.typings, typings)
}

func (g *group) add(token string) {
	is := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return len(w) == len(token) && strings.EqualFold(w, token) })
	}
	isOperand := isWordByte(token[0]) || isQuote(token[0])
	if !isOperand || g.afterOperand { // of two adjacent words, one is an operator
		g.operators += levelDepth
	}
	if !isOperand && token != "," {
		g.typings = max(g.typings, g.asOperand)
	}
	g.afterOperand, g.lastToken, g.asOperand = isOperand, token, 0
	switch {
	case token == ",":
		g.operators, g.terms, g.caseStart, g.maxBranch = 0, 0, 0, 0
		if g.clause == "from" || g.clause == "with" {
			g.tables++
		}
	case token[0] < 'A': // no keyword
	case is("or") && g.caseStart == 0:
		g.operators, g.terms = 0, g.terms+orDepth
	case is("and") && g.caseStart == 0:
		g.operators, g.terms = 0, g.terms+levelDepth
	case is("case"), is("end") && g.caseStart > 0:
		g.operators = max(g.operators, g.maxBranch, levelDepth)
		g.caseStart = g.operators
	case is("when"):
		g.operators, g.maxBranch = g.caseStart, max(g.maxBranch, g.operators)
	case is("join", "straight_join", "union", "intersect", "except"):
		g.tables++
	case is("select", "with"), g.clause != "" && is("from", "where", "by", "values"):
		g.clause, g.inSelectList = strings.ToLower(token), is("select")
	}
	g.maxOperators, g.maxTerms = max(g.maxOperators, g.operators), max(g.maxTerms, g.terms)
}

// Measure returns the cost of text without recursion. The parser and even its tokenizer recurse,
// and a stack overflow ends the process. Measure may stop early at a depth above maxDepth.
func Measure(text string, maxDepth int) (c Cost) {
	open := make([]group, 1, 8)
	levels := 0
	closeTo := func(n int) {
		for i := len(open) - 1; i >= n; i-- {
			open[i-1].enclose(&open[i])
		}
		open = open[:n]
		levels = max(levels, open[0].depth()/levelDepth)
		c.Depth = max(c.Depth, levels, (open[0].tables+open[0].maxInnerTables)*tableLevels, open[0].typings/4)
	}
	var tokens, maxTokens int64
	for rest := text; rest != "" && len(open) <= maxDepth; {
		length, isCode := nextToken(rest)
		token := rest[:length]
		switch rest = rest[length:]; {
		case !isCode:
			c.HidesLines = !strings.HasPrefix(token, "/*") && strings.Contains(strings.TrimSpace(token), "\r")
		case token == "(":
			open = append(open, group{inSelectList: open[len(open)-1].inSelectList})
		case token == ")":
			closeTo(max(1, len(open)-1))
		case token == ";":
			closeTo(1)
			open[0], tokens = group{}, 0
		default:
			if open[len(open)-1].add(token); token != "," {
				tokens++
			}
			maxTokens = max(maxTokens, tokens)
		}
		if (isWordByte(token[0]) || isQuote(token[0]) || token == ")") && len(rest) > 2 && rest[:2] == "--" && rest[2] >= '0' && rest[2] <= '9' {
			c.HidesOperand = true
		}
	}
	closeTo(1)
	c.Bytes, c.StackBytes = int64(len(text))*BytesPerByte+maxTokens*bytesPerToken, int64(levels)*bytesPerLevel
	return c
}

// nextToken returns the length of the first token. White space and comments are no code.
func nextToken(s string) (length int, isCode bool) {
	switch c := s[0]; {
	case c <= ' ':
		return 1, false
	case isWordByte(c):
		for length < len(s) && isWordByte(s[length]) {
			length++
		}
		return length, true
	case isQuote(c):
		return quotedLength(s), true
	case c == '#' || strings.HasPrefix(s, "--") || strings.HasPrefix(s, "//"):
		line, _, _ := strings.Cut(s, "\n")
		return len(line), false
	case strings.HasPrefix(s, "/*") && !strings.HasPrefix(s, "/*!"):
		_, rest, _ := strings.Cut(s[2:], "*/")
		return len(s) - len(rest), false
	case strings.HasPrefix(s, "*/") && !strings.HasPrefix(s, "*/*"): // the end of /*!
		return 2, true
	}
	return 1, true
}

func quotedLength(s string) int {
	for i := 1; i < len(s); i++ {
		switch {
		case s[i] == '\\' && s[0] != '`', s[i] == s[0] && strings.HasPrefix(s[i+1:], s[:1]):
			i++
		case s[i] == s[0]:
			return i + 1
		}
	}
	return len(s)
}

func isQuote(c byte) bool { return c == '\'' || c == '"' || c == '`' }

func isWordByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '.' || c >= 0x80
}
