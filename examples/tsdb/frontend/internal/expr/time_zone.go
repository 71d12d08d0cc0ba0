package expr

import (
	"regexp"
	"strings"
	"time"

	"github.com/dolthub/vitess/go/mysql"
)

var offsetPattern = regexp.MustCompile(`^([-+])(\d\d?):([0-5]?\d)$`)

func parseOffset(text string) (time.Duration, bool) {
	m := offsetPattern.FindStringSubmatch(text)
	if m == nil {
		return 0, false
	}
	offset := time.Duration(atoi(m[1]+m[2])*60+atoi(m[1]+m[3])) * time.Minute
	return offset, offset > -14*time.Hour && offset <= 14*time.Hour
}

// zone returns the time zone that argument i names, or nil. It loads each zone once.
func (c *Call) zone(i int) *time.Location {
	name := c.bytes(i)
	if zone := c.zones[name]; zone != nil {
		return zone
	}
	zone := time.UTC
	if offset, ok := parseOffset(name); ok {
		zone = time.FixedZone(name, int(offset.Seconds()))
	} else if named, err := time.LoadLocation(name); err == nil && name != "" && name != "Local" {
		zone = named
	} else if !strings.EqualFold(name, "SYSTEM") && !strings.EqualFold(name, "UTC") {
		warnOnce(c.ctx, mysql.ERUnknownTimeZone, "Unknown time zone: write it as in '+01:00' or 'Europe/Berlin'")
		return nil
	}
	if c.zones == nil {
		c.zones = map[string]*time.Location{}
	}
	c.zones[name] = zone
	return zone
}

func offsetAt(t time.Time, zone *time.Location) time.Duration {
	_, seconds := t.In(zone).Zone()
	return time.Duration(seconds) * time.Second
}

// instantOf returns the first instant at which the clocks of zone show wall. For a time that they
// skip, it returns the end of the gap.
func instantOf(wall time.Time, zone *time.Location) time.Time {
	for _, near := range []time.Duration{-day, day} {
		if offset := offsetAt(wall.Add(near), zone); offsetAt(wall.Add(-offset), zone) == offset {
			return wall.Add(-offset)
		}
	}
	_, end := wall.Add(-day).In(zone).ZoneBounds()
	return end.UTC()
}

func convertZone(c *Call) Value {
	if c.zone(1) == nil || c.zone(2) == nil {
		return nil
	}
	instant, to := instantOf(c.datetime(0), c.zone(1)), c.zone(2)
	if instant.Unix() < 1 || instant.Unix() > maxUnixTime {
		return c.datetime(0)
	}
	return instant.Add(offsetAt(instant, to))
}
