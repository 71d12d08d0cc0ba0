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
	case s.kind == kindTime && u.isWholeDays():
		c.refuse("of a TIME and days", "use HOUR")
	case s.kind == kindDate && !u.isWholeDays():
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
	n := max(-limit, min(c.int(1), limit))
	if u.name == "second" {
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
		if c.result.kind == kindText && u.isWholeDays() && matchDatetime(c.bytes(0))[4] == "" {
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
	if parts[0].isWholeDays() && c.as(0, datetimeShape) == nil {
		return nil
	}
	for _, u := range parts {
		if !u.isWholeDays() && c.as(0, timeShape) == nil {
			return nil
		}
		factor := int64(100)
		if u.microseconds == 1 {
			factor = 1e6
		}
		n = n*factor + c.part(u.name)
	}
	return n
}

// part returns one field of the time in argument 0.
func (c *Call) part(name string) int64 {
	switch name {
	case "year":
		return int64(c.datetime(0).Year())
	case "quarter":
		return int64(c.datetime(0).Month()+2) / 3
	case "month":
		return int64(c.datetime(0).Month())
	case "week":
		return int64(weekNumber(c.datetime(0), 0))
	case "day":
		return int64(c.datetime(0).Day())
	case "hour":
		return int64(c.duration(0) / time.Hour)
	case "minute":
		return int64(c.duration(0) / time.Minute % 60)
	case "second":
		return int64(c.duration(0) / time.Second % 60)
	}
	return c.duration(0).Microseconds() % 1e6
}

// absolutePart is the function that is named after a field of a time.
func absolutePart(c *Call) Value {
	n := c.part(c.name)
	return max(n, -n)
}
