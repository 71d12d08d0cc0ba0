package output

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Ago formats d as an age, such as "5m03s ago".
func Ago(d time.Duration) string { return Duration(d) + " ago" }

// Duration returns a duration as text, in at most two units.
func Duration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < day:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%02dh", d/day, int((d % day).Hours()))
}

// Size formats a byte count with a binary unit, such as "1.5 MiB".
func Size(bytes uint64) string {
	const units = "KMGTPE"
	if bytes < 1024 {
		return Number(bytes) + " B"
	}
	f, i := float64(bytes)/1024, 0
	for f >= 1024 && i < len(units)-1 {
		f, i = f/1024, i+1
	}
	return fmt.Sprintf("%.1f %ciB", f, units[i])
}

// Date formats a Unix time in milliseconds as a UTC timestamp. It returns EmptyCell for 0.
func Date(ms int64) string {
	if ms == 0 {
		return EmptyCell
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05Z")
}

// EnumName returns the name of an enum value in lower case, without the prefix.
func EnumName(enum fmt.Stringer, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(enum.String(), prefix))
}

// EnumPhrase is like EnumName, but with spaces in place of underscores.
func EnumPhrase(enum fmt.Stringer, prefix string) string {
	return strings.ReplaceAll(EnumName(enum, prefix), "_", " ")
}

// Number returns n in decimal digits.
func Number[T ~uint32 | ~uint64](n T) string { return strconv.FormatUint(uint64(n), 10) }
