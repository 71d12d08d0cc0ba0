package cli

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// durationPart matches one number and unit of a duration, such as "10 s" or "5min".
var durationPart = regexp.MustCompile(`^\s*(\d+(?:\.\d+)?)\s*([a-z]+)`)

// durationUnitAliases maps common spellings of time units to the units of time.ParseDuration. Days
// are handled separately.
var durationUnitAliases = map[string]string{
	"ms": "ms", "millisecond": "ms",
	"s": "s", "sec": "s", "second": "s",
	"m": "m", "min": "m", "minute": "m",
	"h": "h", "hr": "h", "hour": "h",
}

// AcceptReadableDurations makes all duration flags also accept forms such as "10 s", "5min", "2
// hours" and "7d".
func AcceptReadableDurations(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		if _, done := f.Value.(durationValue); !done && f.Value.Type() == "duration" {
			f.Value = durationValue{f.Value}
		}
	})
}

// durationValue wraps a duration flag to accept spelled-out units and days.
type durationValue struct{ pflag.Value }

// Set parses a duration.
func (d durationValue) Set(s string) error { return d.Value.Set(normalizeDuration(s)) }

// ParseDuration is like time.ParseDuration, but also accepts spelled-out units and days.
func ParseDuration(s string) (time.Duration, error) { return time.ParseDuration(normalizeDuration(s)) }

// normalizeDuration converts s to the syntax of time.ParseDuration. It returns unrecognized input
// unchanged.
func normalizeDuration(s string) string {
	var b strings.Builder
	for rest := s; strings.TrimSpace(rest) != ""; {
		found := durationPart.FindStringSubmatch(rest)
		if found == nil {
			return s
		}
		number, unit := found[1], found[2]
		if len(unit) > 2 {
			unit = strings.TrimSuffix(unit, "s")
		}
		switch days, err := strconv.ParseFloat(number, 64); {
		case err == nil && (unit == "d" || unit == "day"):
			fmt.Fprintf(&b, "%gh", days*24)
		case durationUnitAliases[unit] != "":
			b.WriteString(number + durationUnitAliases[unit])
		default:
			return s
		}
		rest = rest[len(found[0]):]
	}
	return b.String()
}
