// Package printable classifies characters by Unicode 15.0, with any version of Go.
//
// Appliers refuse names with characters that aren't printable. Package unicode accepts more
// characters with each version of Unicode. With its tables, members that were built with different
// versions of Go would disagree about the same command.
package printable

import "slices"

// Is reports whether r is a letter, mark, number, punctuation, symbol or the ASCII space.
func Is(r rune) bool {
	i, found := slices.BinarySearch(bounds[:], r)
	if found {
		return i%2 == 0
	}
	return i%2 == 1
}

// IsGraphic is like Is, but accepts all spaces of the category Zs.
func IsGraphic(r rune) bool {
	switch r {
	case 0x00a0, 0x1680, 0x202f, 0x205f, 0x3000:
		return true
	}
	return 0x2000 <= r && r <= 0x200a || Is(r)
}
