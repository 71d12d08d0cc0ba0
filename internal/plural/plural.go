// Package plural formats a count with its noun, for messages.
package plural

import "fmt"

// Integer is the type of a count.
type Integer interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64
}

// Count returns n and its noun, such as "1 table" or "2 tables".
func Count[N Integer](n N, noun string) string {
	return fmt.Sprintf("%d %s", n, Noun(n, noun))
}

// Noun returns noun, with an "s" at its end unless n is 1.
func Noun[N Integer](n N, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}
