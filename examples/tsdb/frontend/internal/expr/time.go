package expr

import (
	"math"
	"strings"
	"time"

	"github.com/shopspring/decimal"
)

const (
	// maxUnixTime is the last second that MySQL converts, in the year 3001.
	maxUnixTime = 32536771199
	// epochDay is TO_DAYS('1970-01-01').
	epochDay      = 719528
	secondsPerDay = 86400
)

// temporalShape returns the shape that argument i has as a time.
func (c *Call) temporalShape(i int) shape {
	a := c.args[i]
	text, isLiteral := c.literal(i)
	switch m := matchDatetime(text); {
	case a.isTemporal():
		return a.shape
	case m != nil && m[4] == "" && !strings.Contains(text, ":"):
		return dateShape
	case a.kind == kindText && isLiteral:
		_, digits, _ := strings.Cut(text, ".")
		a.scale = int32(len(integerPrefix.FindString(digits)))
	case a.numeric().kind == kindFloat:
		a.scale = maxTimeScale
	}
	return shape{kind: kindDatetime, scale: min(a.scale, maxTimeScale)}
}

// withTimeScale returns the kind k with the finest scale of the first count arguments.
func withTimeScale(k kind, count int) func(*Call) shape {
	return func(c *Call) shape {
		s := shape{kind: k}
		for i := range min(count, len(c.args)) {
			s.scale = max(s.scale, c.temporalShape(i).scale)
		}
		if s == decimalShape {
			return intShape
		}
		return s
	}
}

// secondsScale returns the scale of a time that is made from a number of seconds.
func secondsScale(s shape) int32 {
	if s.numeric().kind == kindFloat || s.scale >= divisionScale { // a quotient has hidden digits
		return maxTimeScale
	}
	return min(s.scale, maxTimeScale)
}

func fromSeconds(k kind) func(*Call) shape {
	return func(c *Call) shape { return shape{kind: k, scale: secondsScale(c.args[0].shape)} }
}

// current defines a function that returns the start of the statement.
func current(params string, k kind) definition {
	result := func(c *Call) shape {
		text, ok := c.literal(0)
		if !ok || len(text) > 1 || strings.Trim(text, "0123456") != "" {
			c.refuse("with this precision", "use a number from 0 to 6")
		}
		return shape{kind: k, scale: int32(atoi(text))}
	}
	return definition{params, result, func(c *Call) Value { return c.ctx.QueryTime().UTC().Truncate(resolution(c.result.scale)) }}
}

func ofDate[T any](result shape, f func(time.Time) T) definition {
	return definition{"d", returns(result), func(c *Call) Value { return f(c.datetime(0)) }}
}

// ofMonth is like ofDate, but the day may be zero.
func ofMonth[T any](result shape, f func(time.Time) T) definition {
	return definition{"v", returns(result), func(c *Call) Value {
		if date, ok := c.date(); ok && date[1] != 0 {
			return f(time.Date(date[0], time.Month(date[1]), 1, 0, 0, 0, 0, time.UTC))
		}
		return nil
	}}
}

func dayNumber(t time.Time) int64 { return t.Truncate(day).Unix()/secondsPerDay + epochDay }

func lastDay(t time.Time) time.Time { return time.Date(t.Year(), t.Month()+1, 0, 0, 0, 0, 0, time.UTC) }

func fromDays(c *Call) Value {
	if n := c.int(0); n >= 366 && n <= 3652424 {
		return time.Unix((n-epochDay)*secondsPerDay, 0).UTC()
	}
	return c.refuse("outside the years 1 to 9999", "use a number from 366 to 3652424")
}

// firstWeek returns the day on which week 1 starts, in a mode of WEEK.
func firstWeek(year int, mode int64) time.Time {
	firstWeekday, needsFourDays := int(mode&1), mode&1 != mode>>2&1
	inside := time.Date(year, 1, 7-3*int(truth(needsFourDays)), 0, 0, 0, 0, time.UTC)
	return inside.AddDate(0, 0, -(int(inside.Weekday())+7-firstWeekday)%7)
}

// week returns the week of t in one of the eight modes of WEEK, and the year that it belongs to.
func week(t time.Time, mode int64) (year, number int) {
	wraps := mode&2 != 0
	start := func(year int) int64 { return dayNumber(firstWeek(year, mode)) }
	year, today := t.Year(), dayNumber(t)
	if wraps && today < start(year) {
		year--
	} else if wraps && today >= start(year+1) {
		year++
	}
	return year, int(today-start(year)+7) / 7
}

func weekNumber(t time.Time, mode int64) int {
	_, number := week(t, mode)
	return number
}

func yearWeek(t time.Time, mode int64) int {
	year, number := week(t, mode|2)
	return 100*year + number
}

func unixTimestamp(c *Call) Value {
	if len(c.args) == 0 {
		return c.ctx.QueryTime().Unix()
	}
	switch t := c.datetime(0); {
	case t.Unix() < 1 || t.Unix() > maxUnixTime:
		return 0
	case c.result.kind == kindInt:
		return t.Unix()
	default:
		return decimal.New(t.UnixMicro(), -maxTimeScale).Truncate(c.result.scale)
	}
}

// microseconds returns argument i, a number of seconds. It clamps it far beyond all times.
func (c *Call) microseconds(i int) int64 {
	if f := c.float(i); math.Abs(f) > 1e12 {
		return int64(math.Copysign(1e18, f))
	}
	return c.decimal(i).Shift(maxTimeScale).Round(0).IntPart()
}

func fromUnixTime(c *Call) Value {
	if t := time.UnixMicro(c.microseconds(0)); c.float(0) >= 0 && t.Unix() <= maxUnixTime {
		return round(t.UTC(), c.result.scale)
	}
	return nil
}

func secondsToTime(c *Call) Value {
	return round(timespan(time.UnixMicro(c.microseconds(0)).Sub(time.UnixMicro(0))), c.result.scale)
}

// hasDate reports whether the value of argument i has a date, and not only a time of day.
func (c *Call) hasDate(i int) bool {
	return c.args[i].hasDate() || isDatetime(timeText(c.get(i), c.args[i].shape), c.args[i].shape)
}

func timeDifference(c *Call) Value {
	switch {
	case c.as(0, timeShape) == nil || c.as(1, timeShape) == nil:
		return nil
	case c.hasDate(0) != c.hasDate(1) || (c.args[0].kind == kindDate) != (c.args[1].kind == kindDate):
		return nil
	case c.args[0].isNumber() && !c.hasDate(0):
		return round(timespan(c.duration(0)-c.duration(1)), c.result.scale)
	case c.hasDate(0):
		return timespan(c.datetime(0).Sub(c.datetime(1)))
	}
	return timespan(c.duration(0) - c.duration(1))
}

func timestamp(c *Call) Value {
	if len(c.args) == 2 && c.hasDate(1) {
		return nil
	}
	return validTime(c.datetime(0).Add(c.duration(1)))
}

// addingTime defines ADDTIME for the sign 1, and SUBTIME for -1.
func addingTime(sign time.Duration) definition {
	result := func(c *Call) shape {
		if k := c.args[0].kind; k.isTemporal() {
			return withTimeScale(max(k, kindDatetime), 2)(c)
		}
		return textShape
	}
	return definition{"tt", result, func(c *Call) Value {
		switch {
		case c.args[1].kind == kindDate:
			return c.refuse("of two dates", "use an INTERVAL")
		case c.hasDate(1):
			return nil
		case c.hasDate(0):
			return validTime(c.datetime(0).Add(sign * c.duration(1)))
		}
		return timespan(c.duration(0) + sign*c.duration(1))
	}}
}

func makeDate(c *Call) Value {
	year, days := int(c.int(0)), int(c.int(1))
	if year < 0 || year > 9999 || days < 1 || days > math.MaxInt32 {
		return nil
	}
	if year < 100 {
		year = fullYear(year)
	}
	return validTime(time.Date(year, 1, days, 0, 0, 0, 0, time.UTC))
}

// toYear is CAST AS YEAR.
func toYear(c *Call) Value {
	switch n, a := int(c.int(0)), c.args[0]; {
	case a.isTemporal():
		return c.datetime(0).Year()
	case a.kind == kindText && !integerPrefix.MatchString(strings.TrimSpace(c.bytes(0))):
	case n == 0 && !a.isString(), n > 1900 && n <= 2155:
		return n
	case n >= 0 && n < 100:
		return fullYear(n)
	}
	return nil
}
