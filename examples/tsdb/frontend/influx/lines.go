package influx

import (
	"bytes"
	"iter"
	"strings"
)

// logicalLines iterates over the lines of body with their 1-based line numbers, skipping blank
// lines. It passes comments to onComment. A newline inside a string doesn't end a line that has the
// shape of a point.
func logicalLines(body []byte, onComment func(text []byte)) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		// Lines that a failed scan has passed are not scanned again, so that the time is linear.
		unscanned := len(body)
		for number, rest := 1, body; len(rest) > 0; {
			rest = bytes.TrimLeft(rest, " \t\r")
			if bytes.HasPrefix(rest, []byte{'#'}) {
				end := indexOrEnd(rest, "\r\n")
				onComment(rest[:end])
				rest = rest[end:]
				continue
			}
			end := indexOrEnd(rest, "\n")
			if bytes.ContainsRune(rest[:end], '"') && len(rest)-end <= unscanned {
				if n, ok := scanPoint(rest, func(int, int) {}); ok {
					end = n
				} else {
					unscanned = len(rest) - n
				}
			}
			if end > 0 && !yield(number, bytes.TrimRight(rest[:end], "\r")) {
				return
			}
			number += 1 + bytes.Count(rest[:end], []byte{'\n'})
			rest = rest[min(end+1, len(rest)):]
		}
	}
}

func indexOrEnd(text []byte, characters string) int {
	if i := bytes.IndexAny(text, characters); i >= 0 {
		return i
	}
	return len(text)
}

// scanPoint calls visit with the bounds of each string value in the first point of text. It returns
// where it stopped, and whether that is the end of a line with the shape of a point.
func scanPoint(text []byte, visit func(start, end int)) (at int, ok bool) {
	skip := func(c byte) bool {
		found := at < len(text) && text[at] == c
		if found {
			at++
		}
		return found
	}
	skipName := func(ends string) {
		for at < len(text) && text[at] != '\n' && (strings.IndexByte(ends, text[at]) < 0 || at > 0 && text[at-1] == '\\') {
			at++
		}
	}
	skipName(" ")
	at = len(text) - len(bytes.TrimLeft(text[at:], " "))
	for more := true; more; more = skip(',') {
		if skipName("=, "); !skip('=') {
			return at, false
		}
		if !skip('"') {
			at += indexOrEnd(text[at:], ", \n\"")
			continue
		}
		start := at
		for !skip('"') {
			if skip('\\'); at == len(text) {
				return at, false
			}
			at++
		}
		visit(start, at-1)
	}
	if skip(' ') {
		at = len(text) - len(bytes.TrimLeft(text[at:], " -0123456789"))
	}
	at = len(text) - len(bytes.TrimLeft(text[at:], "\r"))
	return at, at == len(text) || text[at] == '\n'
}

// escapeLiteralBackslashes escapes literal backslashes in string fields. InfluxDB recognizes only
// \" and \\ as escapes, but the lineprotocol decoder would also interpret \n, \r and \t.
func escapeLiteralBackslashes(line []byte) []byte {
	if !bytes.ContainsRune(line, '\\') {
		return line
	}
	escaped, copied := make([]byte, 0, len(line)+bytes.Count(line, []byte{'\\'})), 0
	scanPoint(line, func(start, end int) {
		for i := start; i < end; i++ {
			if line[i] != '\\' {
				continue
			}
			if i++; line[i] != '"' && line[i] != '\\' {
				escaped, copied = append(append(escaped, line[copied:i]...), '\\'), i
			}
		}
	})
	return append(escaped, line[copied:]...)
}
