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

// These are the accepted forms of times. MySQL guesses a meaning for many more.
var (
	datetimePattern = regexp.MustCompile(
		`^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:[ T](\d\d?)(?::(\d\d?)(?::(\d\d?)(?:\.(\d*))?(?:Z|([-+]\d\d:\d\d))?)?)?)?$`)
	compactDatetimePattern = regexp.MustCompile(`^(\d{4})(\d\d)(\d\d)(?:(\d\d)(\d\d)(\d\d)(?:\.(\d*))?)?()$`)
	timePattern            = regexp.MustCompile(`^(-?)(\d{1,3}):([0-5]?\d)(?::([0-5]?\d)(?:\.(\d*))?)?$`)
	compactTimePattern     = regexp.MustCompile(`^(-?)(\d{1,7})(?:\.(\d*))?$`)
)

// matchDatetime returns the whole text, six fields, the fraction and the zone, or nil.
func matchDatetime(text string) []string {
	text = strings.TrimSpace(text)
	if m := datetimePattern.FindStringSubmatch(text); m != nil {
		return m
	}
	return compactDatetimePattern.FindStringSubmatch(text)
}

// ParseDatetime returns the time that a comparison with text uses.
func ParseDatetime(text string) (time.Time, bool) {
	v, _ := toDatetime(text, textShape)
	t, ok := v.(time.Time)
	return t, ok
}

// toDatetime returns NULL for text that is certainly not a time, and an error if it is in doubt.
func toDatetime(v Value, from shape) (Value, error) {
	switch v.(type) {
	case time.Time:
		return v, nil
	case types.Timespan:
		return nil, Refuse("using a TIME as a date", "use TIMESTAMP(date, time)")
	}
	text, err := toText(v, from)
	if err != nil || from.isString() && !strings.ContainsAny(text, "0123456789") {
		return nil, err
	}
	m := matchDatetime(text)
	if m == nil || atoi(m[1])*atoi(m[2])*atoi(m[3]) == 0 {
		return nil, notATime(text, from)
	}
	t, ok := makeDatetime(atoi(m[1]), atoi(m[2]), atoi(m[3]), atoi(m[4]), atoi(m[5]), atoi(m[6]))
	if !ok {
		return nil, nil
	}
	offset, ok := parseOffset(cmp.Or(m[8], "+00:00"))
	if !ok {
		return nil, wrongTime(text)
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
	return t, int(t.Month()) == month && t.Day() == dayOfMonth && minute < 60 && second < 60
}

// validTime returns t, or NULL if it is outside the range of DATETIME.
func validTime(t time.Time) Value {
	if t.Year() < 1 || t.Year() > 9999 {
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
	text, err := toText(v, from)
	if err != nil {
		return nil, err
	}
	if m := matchDatetime(text); m != nil && m[4] != "" {
		t, err := toDatetime(v, from)
		if t == nil {
			return nil, err
		}
		return toTime(t, datetimeShape)
	}
	if m := compactTimePattern.FindStringSubmatch(text); m != nil {
		n := atoi(m[2])
		text = fmt.Sprintf("%s%d:%d:%d.%s", m[1], n/10000, n/100%100, n%100, m[3])
	}
	m := timePattern.FindStringSubmatch(text)
	if m == nil {
		return nil, notATime(v, from)
	}
	d := time.Duration(atoi(m[2])*3600+atoi(m[3])*60+atoi(m[4]))*time.Second + parseFraction(m[5])
	if m[1] == "-" {
		d = -d
	}
	return timespan(d), nil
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
