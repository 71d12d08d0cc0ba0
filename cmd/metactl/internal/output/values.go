package output

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// EnumNames returns the lower-case names of a protobuf enum in numeric order, without prefix. It
// skips value 0 (UNSPECIFIED).
func EnumNames(values map[int32]string, prefix string) []string {
	var names []string
	for n := int32(1); values[n] != ""; n++ {
		names = append(names, strings.ToLower(strings.TrimPrefix(values[n], prefix)))
	}
	return names
}

// SizeOrNone formats a byte count. It returns output.EmptyCell for 0, which means "not reported".
func SizeOrNone(n uint64) string {
	if n == 0 {
		return EmptyCell
	}
	return Size(n)
}

// KeyValues returns a map as a list of name=value, sorted by name.
func KeyValues(m map[string]string) string {
	var s []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		s = append(s, k+"="+m[k])
	}
	return strings.Join(s, ", ")
}

// Millis converts milliseconds of the protocol to a duration.
func Millis(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }

// Percent formats a fraction of 1, such as "42 %".
func Percent(part float64) string { return fmt.Sprintf("%.0f %%", part*100) }

// YesNo returns "yes" or "no".
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// Rate formats a rate compactly, such as "7.5", "120" or "1.2k".
func Rate(perSecond float64) string {
	const units = " kMG"
	i := 0
	for perSecond >= 1000 && i < len(units)-1 {
		perSecond, i = perSecond/1000, i+1
	}
	switch {
	case i > 0:
		return fmt.Sprintf("%.1f%c", perSecond, units[i])
	case perSecond == 0 || perSecond >= 10:
		return fmt.Sprintf("%.0f", perSecond)
	}
	return fmt.Sprintf("%.1f", perSecond)
}
