package cli

import (
	"slices"
	"strings"
)

// SuggestFlag returns the entry of flags that best matches a mistyped configuration key, or "". It
// also recognizes etcd flags, and variable names such as METASRV_DATA_DIR.
func SuggestFlag(typed string, flags []string) string {
	typed = strings.ReplaceAll(strings.ToLower(strings.TrimLeft(typed, "-")), "_", "-")
	for _, name := range append([]string{typed}, equivalentFlags[typed]...) {
		if slices.Contains(flags, name) {
			return name
		}
	}
	if _, name, found := strings.Cut(typed, "-"); found && slices.Contains(flags, name) {
		return name
	}
	return ClosestMatch(typed, flags)
}

// ClosestMatch returns the entry of names most similar to misspelt, or "" if none is similar. A
// name is similar within an edit distance of 2, or a third of its length. It is also similar if
// either string is a prefix of the other.
func ClosestMatch(misspelt string, names []string) string {
	best, fewest := "", 0
	misspelt = strings.ToLower(misspelt)
	for _, name := range names {
		lower := strings.ToLower(name)
		typos := editDistance(misspelt, lower)
		alike := typos < len(lower) && typos <= max(2, len(lower)/3) || strings.HasPrefix(lower, misspelt) || strings.HasPrefix(misspelt, lower)
		if misspelt != "" && alike && (best == "" || typos < fewest) {
			best, fewest = name, typos
		}
	}
	return best
}

// editDistance returns the Levenshtein distance of a and b. It is the number of bytes that must be
// inserted, removed or replaced to change a to b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replaced := diagonal
			if a[i] != b[j] {
				replaced++
			}
			diagonal = row[j+1]
			row[j+1] = min(replaced, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
