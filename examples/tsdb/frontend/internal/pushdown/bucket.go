package pushdown

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dolthub/go-mysql-server/sql"

	"github.com/metasrv/metasrv/client/query"
)

const (
	day = 24 * time.Hour
	// maxSeconds is the longest time.Duration in seconds.
	maxSeconds = math.MaxInt64 / int64(time.Second)
)

// groupTerms returns terms such that each of keys and of residual filters is constant within a
// group. It returns false if there are none, or if a filter would leave about one row to a group.
func (p planner) groupTerms(keys, residual []sql.Expression) ([]query.Term, bool) {
	var terms []query.Term
	for _, e := range residual {
		if !isPure(e) || slices.ContainsFunc(columnsOf(e), (*columnRef).isFloat) {
			return nil, false
		}
		terms = p.addTerms(terms, e)
	}
	if slices.ContainsFunc(terms, func(t query.Term) bool { return t.Bucket > 0 && t.Bucket <= time.Second }) {
		return nil, false
	}
	for _, e := range keys {
		if !isPure(e) {
			return nil, false
		}
		terms = p.addTerms(terms, e)
	}
	return terms, true
}

// addTerms refines terms, which has one term per column, so that they determine the value of e.
func (p planner) addTerms(terms []query.Term, e sql.Expression) []query.Term {
	if e == nil {
		return terms
	}
	c, width := p.bucketOf(e)
	if c == nil {
		for _, child := range e.Children() {
			terms = p.addTerms(terms, child)
		}
		return terms
	}
	t := c.term()
	if width > 0 && width%t.Bucket == 0 {
		t.Bucket = width
	}
	i := slices.IndexFunc(terms, func(other query.Term) bool { return other.Column == t.Column })
	if i < 0 {
		return append(terms, t)
	}
	terms[i].Bucket = gcd(terms[i].Bucket, t.Bucket)
	return terms
}

// bucketOf returns the only column of e, and the width of the time buckets within which e is
// constant. The width is 0 if every digit may matter. The column is nil if e has no known form.
func (p planner) bucketOf(e sql.Expression) (*columnRef, time.Duration) {
	if c, ok := e.(*columnRef); ok {
		return c, 0
	}
	if c := dateOf(e); c != nil {
		return c, day
	}
	name, args := asCall(e)
	switch {
	case len(args) == 0:
	case name == "div":
		return p.quotientBucket(args[0], args[1])
	case name == "floor":
		if inner, operands := asCall(args[0]); inner == "/" {
			return p.quotientBucket(operands[0], operands[1])
		}
		return unixTimeOf(args[0]), time.Second
	case name == "-" && len(args) == 2: // t - t % n
		inner, operands := asCall(args[1])
		if c := unixTimeOf(args[0]); c != nil && inner == "%" && c == unixTimeOf(operands[0]) {
			return p.quotientBucket(operands[0], operands[1])
		}
	case timeColumn(args[0]) != nil && len(columnsOf(args[1:]...)) == 0:
		return timeColumn(args[0]), p.functionWidth(name, args[1:])
	}
	return nil, 0
}

// quotientBucket is bucketOf for the whole part of (UNIX_TIMESTAMP(column) + offset) / divisor.
func (p planner) quotientBucket(dividend, divisor sql.Expression) (*columnRef, time.Duration) {
	seconds, ok := p.wholeNumber(divisor, maxSeconds)
	var offset int64
	if name, args := asCall(dividend); ok && name == "+" && len(args) == 2 {
		dividend = args[0]
		offset, ok = p.wholeNumber(args[1], maxSeconds)
	}
	if !ok {
		return nil, 0
	}
	return unixTimeOf(dividend), gcd(time.Duration(seconds), time.Duration(offset)) * time.Second
}

// functionWidth returns the width for a function of a time and further constant arguments, or 0.
func (p planner) functionWidth(name string, args []sql.Expression) time.Duration {
	switch name {
	case "year", "quarter", "month", "monthname", "week", "weekofyear", "yearweek", "weekday",
		"day", "dayname", "dayofmonth", "dayofweek", "dayofyear", "last_day", "to_days", "datediff":
		return day
	case "hour":
		return time.Hour
	case "minute":
		return time.Minute
	case "second":
		return time.Second
	case "date_format":
		if format, ok := p.constant(args[0]).(string); ok {
			return formatWidth(format)
		}
	case "left":
		switch n, ok := p.wholeNumber(args[0], int64(len("2006-01-02 15:04:"))); {
		case !ok:
		case n <= int64(len("2006-01-02 ")):
			return day
		case n <= int64(len("2006-01-02 15:")):
			return time.Hour
		default:
			return time.Minute
		}
	}
	return 0
}

// formatWidth returns the unit of the finest specifier in a format of DATE_FORMAT, or 0.
func formatWidth(format string) time.Duration {
	width := day
	for {
		_, rest, _ := strings.Cut(format, "%")
		if rest == "" {
			return width
		}
		switch specifier := rest[:1]; {
		case strings.Contains("%abcDdejMmUuVvWwXxYy", specifier):
		case strings.Contains("HhIklp", specifier):
			width = min(width, time.Hour)
		case specifier == "i":
			width = min(width, time.Minute)
		case strings.Contains("rSsT", specifier):
			width = min(width, time.Second)
		default:
			return 0
		}
		format = rest[1:]
	}
}

// timeColumn returns e if it is a column of times, or else nil.
func timeColumn(e sql.Expression) *columnRef {
	if c, ok := e.(*columnRef); ok && c.isTime() {
		return c
	}
	return nil
}

// unixTimeOf returns the column of UNIX_TIMESTAMP(column), or nil.
func unixTimeOf(e sql.Expression) *columnRef {
	if name, args := asCall(e); name == "unix_timestamp" && len(args) == 1 {
		return timeColumn(args[0])
	}
	return nil
}

// dateOf returns the column of DATE(column) or CAST(column AS DATE), or nil.
func dateOf(e sql.Expression) *columnRef {
	if name, args := asCall(e); len(args) == 1 && name == "date" {
		return timeColumn(args[0])
	}
	return nil
}

func gcd(a, b time.Duration) time.Duration {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
