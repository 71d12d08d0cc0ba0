package schema

import (
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Options that limit the throughput of a whole table, in read and write capacity units per second.
const (
	OptionMaxRCUs = "max_rcu_per_second"
	OptionMaxWCUs = "max_wcu_per_second"
)

// IsLimit reports whether option is OptionMaxRCUs or OptionMaxWCUs.
func IsLimit(option string) bool { return option == OptionMaxRCUs || option == OptionMaxWCUs }

// HasLimit reports whether s has an option that limits throughput.
func HasLimit(s *metasrvpb.TableSchema) bool {
	return s.GetOptions()[OptionMaxRCUs] != "" || s.GetOptions()[OptionMaxWCUs] != ""
}

// OptionTTL is the option with the time to live of rows.
const OptionTTL = "ttl"

// Forever is the value of OptionTTL that keeps all rows.
const Forever = "forever"

const (
	day    = 24 * time.Hour
	maxTTL = 100 * 365 * day
	// unitLetters has the units of a time to live, from seconds to years.
	unitLetters = "smhdwy"
)

// TTL returns the age at which datanodes delete a row, or 0 if they keep all rows. It ignores an
// option that metasrv has stored without a check.
func TTL(s *metasrvpb.TableSchema) time.Duration {
	return time.Duration(min(s.GetTtlMs(), uint64(maxTTL.Milliseconds()))) * time.Millisecond
}

// SetTTL gives the schema of a new table a time to live, such as 90m, 7d, 1w12h or forever. It
// returns metasrv.ErrInvalidArgument for another text. The table needs a TIMESTAMP time index.
func SetTTL(s *metasrvpb.TableSchema, text string) error {
	ttl, ok := parseTTL(text)
	if !ok {
		return metasrv.InvalidArgument(OptionTTL, "is %.40q, but must be forever, or from 1 second to 100 years in the units "+
			"s (seconds), m (minutes), h (hours), d (days), w (weeks) and y (years), such as 7d for 7 days. There is no unit for months", text)
	}
	if s.Options == nil {
		s.Options = map[string]string{}
	}
	s.Options[OptionTTL], s.TtlMs, s.Version = text, uint64(ttl.Milliseconds()), Version(s)
	return nil
}

// DescribeTTL spells out the units of a time to live, as in "1 hour 30 minutes" for 1h30m. It
// returns "" for Forever, and for a text that SetTTL refuses.
func DescribeTTL(text string) string {
	if ttl, ok := parseTTL(text); !ok || ttl == 0 {
		return ""
	}
	names := [...]string{"second", "minute", "hour", "day", "week", "year"}
	var words []string
	for text != "" {
		end := strings.IndexAny(text, unitLetters)
		count := text[:end]
		name := names[strings.IndexByte(unitLetters, text[end])]
		if count != "1" {
			name += "s"
		}
		words = append(words, count, name)
		text = text[end+1:]
	}
	return strings.Join(words, " ")
}

func parseTTL(text string) (ttl time.Duration, ok bool) {
	if text == Forever {
		return 0, true
	}
	units := [...]time.Duration{time.Second, time.Minute, time.Hour, day, 7 * day, 365 * day}
	for text != "" {
		end := strings.IndexAny(text, unitLetters)
		if end < 0 {
			return 0, false
		}
		unit := units[strings.IndexByte(unitLetters, text[end])]
		n, err := strconv.ParseUint(text[:end], 10, 64)
		if err != nil || n > uint64((maxTTL-ttl)/unit) {
			return 0, false
		}
		ttl, text = ttl+time.Duration(n)*unit, text[end+1:]
	}
	return ttl, ttl > 0
}
