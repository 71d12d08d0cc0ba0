package expr

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/dolthub/go-mysql-server/sql/types"
)

// unit is a unit of INTERVAL. It has either months or microseconds.
type unit struct {
	name                 string
	months, microseconds int64
}

// units is ordered so that a compound unit such as DAY_SECOND is a range of it.
var units = []unit{
	{"quarter", 3, 0}, {"year", 12, 0}, {"month", 1, 0}, {"week", 0, 7 * 86400e6}, {"day", 0, 86400e6},
	{"hour", 0, 3600e6}, {"minute", 0, 60e6}, {"second", 0, 1e6}, {"microsecond", 0, 1},
}

// units returns the parts of the unit that the last argument names.
func (c *Call) units() []unit {
	name, _ := c.literal(len(c.args) - 1)
	from, to, _ := strings.Cut(strings.TrimPrefix(name, "sql_tsi_"), "_")
	first := slices.IndexFunc(units, func(u unit) bool { return u.name == from })
	last := slices.IndexFunc(units, func(u unit) bool { return u.name == cmp.Or(to, from) })
	if first < 0 || last < first {
		c.refuse("with the unit "+name, "use a unit such as SECOND or DAY")
		return units[:1]
	}
	return units[first : last+1]
}

func (u unit) isWholeDays() bool { return u.microseconds%day.Microseconds() == 0 }

func shiftResult(c *Call) shape {
	s, u := c.args[0].shape, c.units()[0]
	switch {
	case len(c.units()) > 1:
		c.refuse("with a compound unit", "add one INTERVAL for each part")
	case !s.isTemporal():
		return textShape
	case s.kind == kindTime && u.isWholeDays(), s.kind == kindDate && !u.isWholeDays():
		s.kind = kindDatetime
	}
	switch u.name {
	case "microsecond":
		s.scale = maxTimeScale
	case "second":
		s.scale = max(s.scale, secondsScale(c.args[1].shape))
	}
	return s
}

// interval returns argument 1. It clamps it far beyond all times.
func (c *Call) interval(u unit) (months, microseconds int64) {
	limit := 1e18 / (u.microseconds + u.months*2e12)
	n := max(-limit, min(c.wrappedInt(1), limit))
	if u.name == "second" && !c.args[1].isInteger() {
		return 0, c.microseconds(1)
	}
	return n * u.months, n * u.microseconds
}

// shifting defines DATE_ADD for the sign 1, and DATE_SUB for -1.
func shifting(sign int64) definition {
	return definition{"vv_", shiftResult, func(c *Call) Value {
		u := c.units()[0]
		months, microseconds := c.interval(u)
		if c.result.kind == kindTime {
			sum := c.duration(0).Microseconds() + sign*microseconds
			if max(sum, -sum) > maxTime.Microseconds() {
				return nil
			}
			return types.Timespan(sum)
		}
		t, ok := c.as(0, datetimeShape).(time.Time)
		if !ok {
			return nil
		}
		if t = time.UnixMicro(addMonths(t, int(sign*months)).UnixMicro() + sign*microseconds).UTC(); t.Year() == 0 {
			return c.fail(outOfRange(kindDatetime))
		}
		if c.result.kind != kindText || !u.isWholeDays() {
			return validTime(t)
		}
		if m, _ := dateFields(c.get(0), c.args[0].shape); m[4] == "" {
			return c.check(convert(validTime(t), dateShape, textShape))
		}
		return validTime(t)
	}}
}

// addMonths stops at the last day of a shorter month.
func addMonths(t time.Time, months int) time.Time {
	first := t.AddDate(0, months, 1-t.Day())
	return first.AddDate(0, 0, min(t.Day(), lastDay(first).Day())-1)
}

func timestampDifference(c *Call) Value {
	from, to, u := c.datetime(0), c.datetime(1), c.units()[0]
	if u.months == 0 {
		return (to.UnixMicro() - from.UnixMicro()) / u.microseconds
	}
	inMonth := func(t time.Time) time.Duration { return time.Duration(t.Day())*day + t.Sub(t.Truncate(day)) }
	months := 12*(to.Year()-from.Year()) + int(to.Month()-from.Month())
	if direction := cmp.Compare(months, 0); cmp.Compare(inMonth(from), inMonth(to)) == direction {
		months -= direction // the last month is not complete
	}
	return int64(months) / u.months
}

func extract(c *Call) Value {
	var n int64
	parts := c.units()
	if len(parts) > 1 && parts[0].name == "day" && !c.hasDate(0) {
		parts = parts[1:]
	}
	for _, u := range parts {
		part, ok := c.part(u.name)
		if !ok {
			return nil
		}
		factor := int64(100)
		if u.microseconds == 1 {
			factor = 1e6
		}
		n = n*factor + part
	}
	return n
}

// date returns the year, the month and the day of argument 0. Each of them may be zero.
func (c *Call) date() (date [3]int, ok bool) {
	if a := c.args[0].shape; !a.isTemporal() {
		if m, date := dateFields(c.get(0), a); m != nil && slices.Contains(date[:], 0) {
			return date, a.isNumber() || date != [3]int{}
		}
	}
	t, ok := c.as(0, datetimeShape).(time.Time)
	return [3]int{t.Year(), int(t.Month()), t.Day()}, ok
}

// part returns one field of the time in argument 0, or false if that is not a time.
func (c *Call) part(name string) (int64, bool) {
	switch name {
	case "year", "month", "day":
		date, ok := c.date()
		return int64(date[strings.IndexByte("ymd", name[0])]), ok
	case "dayofmonth":
		return c.part("day")
	case "quarter":
		month, ok := c.part("month")
		return (month + 2) / 3, ok
	case "week":
		return int64(weekNumber(c.datetime(0), 0)), c.as(0, datetimeShape) != nil
	}
	d, ok := c.duration(0), c.as(0, timeShape) != nil
	switch name {
	case "hour":
		return int64(d / time.Hour), ok
	case "minute":
		return int64(d / time.Minute % 60), ok
	case "second":
		return int64(d / time.Second % 60), ok
	}
	return d.Microseconds() % 1e6, ok
}

// absolutePart is the function that is named after a field of a time.
func absolutePart(c *Call) Value {
	if n, ok := c.part(c.name); ok {
		return max(n, -n)
	}
	return nil
}
