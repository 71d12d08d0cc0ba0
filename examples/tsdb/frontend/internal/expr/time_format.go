package expr

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

var (
	// compoundSpecifiers expands the specifiers that stand for several others.
	compoundSpecifiers = strings.NewReplacer("%%", "%%", "%T", "%H:%i:%s", "%r", "%h:%i:%s %p")
	// zeroDateFields has the parts of a date that TIME_FORMAT can show.
	zeroDateFields = strings.NewReplacer("%%", "%%", "%Y", "0000", "%y", "00", "%m", "00", "%c", "0", "%d", "00", "%e", "0")
	// layouts has the specifiers that package time can format.
	layouts = map[byte]string{
		'a': "Mon", 'b': "Jan", 'c': "1", 'd': "02", 'e': "2", 'h': "03", 'I': "03", 'i': "04", 'j': "002", 'l': "3",
		'M': "January", 'm': "01", 'p': "PM", 'S': "05", 's': "05", 'W': "Monday", 'Y': "2006", 'y': "06",
	}
	specifierPattern = regexp.MustCompile(`%.`)
)

const (
	dateSpecifiers = "abcDdejMmUuVvWwXxYy"
	timeSpecifiers = "fHhIiklprSsT"
)

func hasSpecifier(format, letters string) bool {
	return slices.ContainsFunc(specifierPattern.FindAllString(format, -1), func(s string) bool { return strings.Contains(letters, s[1:]) })
}

// formatTime takes the hours separately, because a TIME may have more than 23.
func formatTime(t time.Time, hours int, format string) Value {
	if format == "" {
		return nil
	}
	var text []byte
	format = compoundSpecifiers.Replace(format)
	for i := 0; i < len(format); i++ {
		if format[i] != '%' || i+1 == len(format) {
			text = append(text, format[i])
			continue
		}
		i++
		text = appendField(text, t, hours, format[i])
	}
	return text
}

func appendField(text []byte, t time.Time, hours int, specifier byte) []byte {
	switch specifier {
	case 'D':
		suffix := "th"
		if last := t.Day() % 10; last >= 1 && last <= 3 && t.Day()/10 != 1 {
			suffix = []string{"st", "nd", "rd"}[last-1]
		}
		return fmt.Append(text, t.Day(), suffix)
	case 'f':
		return fmt.Appendf(text, "%06d", t.Nanosecond()/1000)
	case 'H':
		return fmt.Appendf(text, "%02d", hours)
	case 'k':
		return fmt.Append(text, hours)
	case 'U', 'u', 'V', 'v':
		return fmt.Appendf(text, "%02d", weekNumber(t, int64(strings.IndexByte("UuVv", specifier))))
	case 'X', 'x':
		return fmt.Appendf(text, "%04d", yearWeek(t, truth(specifier == 'x'))/100)
	case 'w':
		return fmt.Append(text, int(t.Weekday()))
	}
	if layout, ok := layouts[specifier]; ok {
		return t.AppendFormat(text, layout)
	}
	return append(text, specifier)
}

func timeFormat(c *Call) Value {
	d, format := c.duration(0), c.bytes(1)
	if format = zeroDateFields.Replace(format); hasSpecifier(format, dateSpecifiers) {
		return nil
	}
	if d < 0 && format != "" {
		format = "-" + format
	}
	return formatTime(time.Time{}.Add(d.Abs()), int(d.Abs()/time.Hour), format)
}
