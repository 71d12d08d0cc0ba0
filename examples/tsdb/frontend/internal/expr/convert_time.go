package expr

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/dolthub/go-mysql-server/sql/types"
)

const (
	day = 24 * time.Hour
	// maxTime is the greatest TIME, 838:59:59.
	maxTime = 839*time.Hour - time.Second
)

// These are the forms of times. MySQL takes any punctuation as a separator, and ignores a rest.
var (
	datetimePattern = regexp.MustCompile(strings.ReplaceAll(
		`(?s)^(\d+)_+(\d+)_+(\d+)(?:(?:T|(?:\s|_)+)(\d+)(?:_+(\d+)(?:_+(\d+)(?:\.(\d*))?(?:Z|([-+]\d\d:\d\d))?)?)?)?(.*)`, "_", "[[:punct:]]"))
	compactDatetimePattern = regexp.MustCompile(`^(\d{4})(\d\d)(\d\d)(?:T?(\d\d)(\d\d)(\d\d)(?:\.(\d*))?)?()()$`)
	shortDatetimePattern   = regexp.MustCompile(`^(\d\d)(\d\d)(\d\d?)(?:T?(\d\d?)(?:(\d\d?)(?:(\d\d?)(?:\.(\d*))?)?)?)?()()$`)
	timePattern            = regexp.MustCompile(`(?s)^(-?)(?:(\d+)\s+)?(\d+)(?::(\d+)(?::(\d+))?)?(?:\.(\d*))?(.*)`)
	exponentPattern        = regexp.MustCompile(`^[eE][-+]?\d`)
	ignoredOffsetPattern   = regexp.MustCompile(`^\s+[-+][0:]*[1-9]`)
)

// matchDatetime returns the whole text, six fields, the fraction, the zone and the rest, or nil.
func matchDatetime(text string) []string {
	for _, pattern := range []*regexp.Regexp{datetimePattern, compactDatetimePattern, shortDatetimePattern} {
		if m := pattern.FindStringSubmatch(strings.TrimSpace(text)); m != nil {
			return m
		}
	}
	return nil
}

// timeText returns the text that v has as a time. A number gets the leading zeros of a date.
func timeText(v Value, from shape) string {
	text := fmt.Sprint(v)
	switch x := v.(type) {
	case types.JSONDocument:
		text = fmt.Sprint(x.Val)
	case uint64:
		text = fmt.Sprint(int64(x))
	case float64:
		text = strconv.FormatFloat(x, 'f', -1, 64)
	}
	switch whole, _, _ := strings.Cut(text, "."); {
	case !from.isNumber() || len(whole) < 3 || whole[0] == '-':
	case len(whole) <= 6:
		return strings.Repeat("0", 6-len(whole)) + text
	case len(whole) >= 9 && len(whole) <= 12:
		return strings.Repeat("0", 12-len(whole)) + text
	case len(whole) == 7 || len(whole) == 13:
		return "0" + text
	}
	return text
}

// dateFields returns the match of v, and its year, month and day. Each of them may be zero.
func dateFields(v Value, from shape) (m []string, date [3]int) {
	text := timeText(v, from)
	if whole, _, _ := strings.Cut(text, "."); from.isNumber() && whole == "0" {
		text = "0000-00-00"
	} else if from.isNumber() && len(whole) <= 8 {
		text = whole
	}
	if m = matchDatetime(text); m == nil {
		return nil, date
	}
	if date = [3]int{atoi(m[1]), atoi(m[2]), atoi(m[3])}; len(m[1]) == 2 && date != [3]int{} {
		date[0] = fullYear(date[0])
	}
	if _, ok := makeDatetime(date[0], max(1, date[1]), max(1, date[2]), atoi(m[4]), atoi(m[5]), atoi(m[6])); !ok {
		return nil, [3]int{}
	}
	return m, date
}

func hasZeroPart(v Value, from shape) bool {
	m, date := dateFields(v, from)
	return m != nil && date[1]*date[2] == 0 && (from.isNumber() || date != [3]int{})
}

func fullYear(twoDigits int) int { return 1970 + (twoDigits+30)%100 }

// ParseDatetime returns the time that a comparison with text uses.
func ParseDatetime(text string) (time.Time, bool) {
	v, _ := toDatetime(text, textShape)
	t, ok := v.(time.Time)
	return t, ok
}

// toDatetime returns NULL for a value that is not a time.
func toDatetime(v Value, from shape) (Value, error) {
	switch v.(type) {
	case time.Time:
		return v, nil
	case types.Timespan:
		return nil, Refuse("using a TIME as a date", "use TIMESTAMP(date, time)")
	}
	m, date := dateFields(v, from)
	if m == nil || date[1]*date[2] == 0 {
		return nil, nil
	}
	t, _ := makeDatetime(date[0], date[1], date[2], atoi(m[4]), atoi(m[5]), atoi(m[6]))
	offset, ok := parseOffset(cmp.Or(m[8], "+00:00"))
	if !ok || m[6] != "" && strings.IndexAny(m[9], "+-") == 0 {
		return nil, nil
	}
	if ignoredOffsetPattern.MatchString(m[9]) {
		return nil, Refuse("an offset after a space, which MySQL ignores,", "write it as in '2026-01-31 23:59:59+02:00'")
	}
	if date[0] == 0 && date[1] <= 2 { // in MySQL, the year 0 has no leap day
		return nil, Refuse("a date before March of the year 0", "use '0001-01-01'")
	}
	return validTime(t.Add(parseFraction(m[7]) - offset)), nil
}

func notATime(v Value, from shape) error {
	if from.isNumber() {
		return Refuse(fmt.Sprintf("using the number %v as a time", v), "use FROM_UNIXTIME, SEC_TO_TIME or INTERVAL, or write the time in quotes")
	}
	return wrongTime(v)
}

// makeDatetime returns false if a field is out of range.
func makeDatetime(year, month, dayOfMonth, hour, minute, second int) (time.Time, bool) {
	t := time.Date(year, time.Month(month), dayOfMonth, hour, minute, second, 0, time.UTC)
	return t, int(t.Month()) == month && t.Day() == dayOfMonth && year <= 9999 && hour < 24 && minute < 60 && second < 60
}

// validTime returns t, or NULL if it is outside the range of DATETIME.
func validTime(t time.Time) Value {
	if t.Year() < 0 || t.Year() > 9999 {
		return nil
	}
	return t
}

func toTime(v Value, from shape) (Value, error) {
	switch x := v.(type) {
	case types.Timespan:
		return v, nil
	case time.Time:
		return timespan(x.Sub(x.Truncate(day))), nil
	}
	text := strings.TrimSpace(timeText(v, from))
	if isDatetime(text, from) {
		m, _ := dateFields(v, from)
		if m == nil {
			return nil, nil
		}
		t, err := toDatetime(fmt.Sprintf("2000-01-01 %s:0%s:0%s.%s%s", m[4], m[5], m[6], m[7], m[8]), textShape)
		if t == nil {
			return nil, err
		}
		return toTime(t, datetimeShape)
	}
	m := timePattern.FindStringSubmatch(text)
	if m == nil || exponentPattern.MatchString(m[7]) || max(atoi(m[2]), atoi(m[3])) > math.MaxUint32 {
		return nil, nil
	}
	hours, minutes, seconds := 24*atoi(m[2])+atoi(m[3]), atoi(m[4]), atoi(m[5])
	if m[2]+m[4] == "" {
		hours, minutes, seconds = hours/10000, hours/100%100, hours%100
	}
	if minutes > 59 || seconds > 59 || from.isNumber() && hours > 838 {
		return nil, nil
	}
	d := time.Duration(min(hours, 839)*3600+minutes*60+seconds)*time.Second + parseFraction(m[6])
	if m[1] == "-" {
		d = -d
	}
	return timespan(d), nil
}

// isDatetime reports whether a function of a TIME finds a date in text. A date alone is read as a
// number of minutes and seconds.
func isDatetime(text string, from shape) bool {
	m := matchDatetime(text)
	return len(text) >= 12 && m != nil && m[4] != "" && (strings.ContainsAny(text, " T") || len(integerPrefix.FindString(text)) >= 12) &&
		(!from.isNumber() || !strings.HasPrefix(text, "00"))
}

// timespan clamps d to the range of TIME.
func timespan(d time.Duration) types.Timespan {
	return types.Timespan(max(-maxTime, min(d, maxTime)).Microseconds())
}

// atoi converts digits that a pattern has matched. No digits are 0.
func atoi(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}

func parseFraction(digits string) time.Duration {
	return time.Duration(atoi((digits + "000000000")[:9])).Round(time.Microsecond)
}

// resolution returns the smallest step of a time with scale fractional digits.
func resolution(scale int32) time.Duration { return time.Duration(math.Pow10(9 - int(scale))) }

// fraction formats the part of a time after the seconds. It never hides digits, because the
// engine's type TIME doesn't keep the scale.
func fraction(d time.Duration, scale int32) string {
	if d%resolution(scale) != 0 {
		scale = maxTimeScale
	}
	return strings.TrimSuffix(fmt.Sprintf(".%06d", d.Microseconds())[:1+scale], ".")
}
