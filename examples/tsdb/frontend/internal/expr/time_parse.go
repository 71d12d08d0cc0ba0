package expr

import (
	"cmp"
	"regexp"
	"strings"
	"time"
)

func parseResult(c *Call) shape {
	format, isLiteral := c.literal(1)
	s := shape{kind: kindDatetime, scale: maxTimeScale * int32(truth(hasSpecifier(format, "f")))}
	switch {
	case !isLiteral:
		return datetimeShape
	case !hasSpecifier(format, timeSpecifiers):
		return dateShape
	case !hasSpecifier(format, dateSpecifiers):
		s.kind = kindTime
	}
	return s
}

// parsedFields has the field that each specifier of STR_TO_DATE sets, and the text that it reads.
var parsedFields = func() map[byte]parsedField {
	fields := map[byte]parsedField{}
	for specifiers, pattern := range map[string]string{
		"Y": `\d{1,4}`, "y": `\d\d?`, "mc": `\d\d?`, "de": `\d\d?`, "D": `\d\d?..`, "j": `\d{1,3}`, "M": `[a-z]+`, "b": `[a-z]+`,
		"W": `(mon|tues|wednes|thurs|fri|satur|sun)day`, "a": `mon|tue|wed|thu|fri|sat|sun`,
		"U": `\d\d?`, "u": `\d\d?`, "V": `\d\d?`, "v": `\d\d?`, "X": `\d{1,4}`, "x": `\d{1,4}`, "w": `[0-6]`,
		"#": `\d*`, "@": `[a-z]*`, ".": `[[:punct:]]*`,
		"Hk": `\d\d?`, "hIl": `\d\d?`, "i": `\d\d?`, "sS": `\d\d?`, "f": `\d{1,6}`, "p": `[ap]m`,
	} {
		for _, s := range []byte(specifiers) {
			fields[s] = parsedField{specifiers[0], regexp.MustCompile(`^(?i:` + pattern + `)`)}
		}
	}
	return fields
}()

type parsedField struct {
	name    byte
	pattern *regexp.Regexp
}

// scanFields returns the text of each field, or nil if the text doesn't fit the format.
func (c *Call) scanFields() map[byte]string {
	fields := map[byte]string{}
	text, format := c.bytes(0), compoundSpecifiers.Replace(c.bytes(1))
	for {
		if text, format = strings.TrimSpace(text), strings.TrimSpace(format); text == "" || format == "" {
			return fields
		}
		if format[0] != '%' || len(format) == 1 {
			if text[0] != format[0] {
				return nil
			}
			text, format = text[1:], format[1:]
			continue
		}
		f, ok := parsedFields[format[1]]
		if !ok || !f.pattern.MatchString(text) {
			return nil
		}
		fields[f.name] = f.pattern.FindString(text)
		text, format = text[len(fields[f.name]):], format[2:]
	}
}

func textToTime(c *Call) Value {
	t := parseTime(c)
	if t == nil && c.isStrict {
		c.fail(incorrectValue(c.result.kind, c.bytes(0)))
	}
	return t
}

func parseTime(c *Call) Value {
	f := c.scanFields()
	hour := atoi(f['H'])
	if f['h'] != "" || f['p'] != "" {
		if hour = atoi(f['h']); hour < 1 || hour > 12 {
			return nil
		}
		hour = hour%12 + 12*int(truth(strings.EqualFold(f['p'], "pm")))
	}
	year, month, dayOfMonth := parsedDate(f)
	switch {
	case len(f) == 0:
		return nil
	case c.result.kind == kindTime:
		year, month, dayOfMonth = 1, 1, 1
	case year*month*dayOfMonth == 0:
		return nil
	}
	if t, ok := makeDatetime(year, month, dayOfMonth, hour, atoi(f['i']), atoi(f['s'])); ok {
		return t.Add(parseFraction(f['f']))
	}
	return nil
}

// parsedDate returns 0 for each missing part.
func parsedDate(f map[byte]string) (year, month, dayOfMonth int) {
	digits := cmp.Or(f['Y'], f['y'])
	if year = atoi(digits); len(digits) == 1 || len(digits) == 2 {
		year = fullYear(year)
	}
	for mode, specifier := range []byte("UuVv") {
		name, number := strings.ToLower(cmp.Or(f['W'], f['a'])), atoi(f[specifier])
		if f[specifier] == "" || name+f['w'] == "" {
			continue
		}
		if mode >= 2 {
			year = atoi(f["Xx"[mode&1]])
		}
		if year == 0 || number > 53 || mode >= 2 && number == 0 {
			return 0, 0, 0
		}
		weekday := atoi(f['w'])
		if name != "" {
			weekday = strings.Index("sun mon tue wed thu fri sat", name[:3]) / 4
		}
		t := firstWeek(year, int64(mode)).AddDate(0, 0, 7*(number-1)+(weekday+7-mode&1)%7)
		return t.Year(), int(t.Month()), t.Day()
	}
	if n := atoi(f['j']); n > 0 {
		t := time.Date(year, 1, n, 0, 0, 0, 0, time.UTC)
		return t.Year(), int(t.Month()), t.Day()
	}
	month = atoi(f['m'])
	for m := time.January; m <= time.December; m++ {
		if strings.EqualFold(f['M'], m.String()) || strings.EqualFold(cmp.Or(f['b'], f['M']), m.String()[:3]) {
			month = int(m)
		}
	}
	return year, month, atoi(cmp.Or(f['d'], integerPrefix.FindString(f['D'])))
}
