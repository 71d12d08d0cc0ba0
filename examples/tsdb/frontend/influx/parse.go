package influx

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/influxdata/line-protocol/v2/lineprotocol"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
)

// point is one line of line protocol. Its Number is the number of the line.
type point = points.Point

// parse parses body as line protocol. It returns the valid points and the errors of the invalid
// lines.
func parse(body []byte, unit precision, now time.Time) ([]point, *droppedLines) {
	var points []point
	dropped := &droppedLines{}
	for line, text := range logicalLines(body) {
		p, err := parseLine(escapeLiteralBackslashes(text), unit, now)
		p.Number = line
		if err != nil {
			if d, ok := errors.AsType[*lineprotocol.DecodeError](err); ok {
				err = fmt.Errorf("at column %d: %w", d.Column, d.Err)
			}
			dropped.add(line, fmt.Errorf("%s: %w", quoteLine(text), err))
			continue
		}
		points = append(points, p)
	}
	return points, dropped
}

// parseSample returns a sample of the points in body. It divides body into equal parts, and parses
// the line in the middle of each. A long line may be returned more than once. Invalid lines are
// skipped.
func parseSample(body []byte, unit precision, now time.Time, parts int) []point {
	var points []point
	end, part := 0, 0
	middle := func() int { return (2*part + 1) * len(body) / (2 * parts) }
	for _, text := range logicalLines(body) {
		if part == parts {
			break
		}
		if end += len(text) + 1; end <= middle() {
			continue
		}
		p, err := parseLine(escapeLiteralBackslashes(text), unit, now)
		for ; part < parts && end > middle(); part++ {
			if err == nil {
				points = append(points, p)
			}
		}
	}
	return points
}

// maxQuotedBytes is the maximum length of the quoted line in an error, in bytes.
const maxQuotedBytes = 80

// quoteLine returns the beginning of a line in quotes.
func quoteLine(line []byte) string {
	if len(line) <= maxQuotedBytes {
		return strconv.Quote(string(line))
	}
	return strconv.Quote(strings.ToValidUTF8(string(line[:maxQuotedBytes]), "") + "…")
}

// logicalLines iterates over the lines of body with their 1-based line numbers, skipping blank
// lines and comments. A newline inside a quoted string doesn't end the line.
func logicalLines(body []byte) func(yield func(int, []byte) bool) {
	return func(yield func(int, []byte) bool) {
		for line := 1; len(body) > 0; {
			n := firstLineLength(body)
			text := body[:n]
			trimmed := bytes.TrimLeft(bytes.TrimRight(text, "\r\n"), " \t\r")
			if len(trimmed) > 0 && trimmed[0] != '#' && !yield(line, trimmed) {
				return
			}
			line += bytes.Count(text, []byte{'\n'})
			body = body[n:]
		}
	}
}

// firstLineLength returns the length of the first line, including its line break.
func firstLineLength(body []byte) int {
	inFields, inString, comment := false, false, len(bytes.TrimLeft(body, " \t\r")) > 0 &&
		bytes.TrimLeft(body, " \t\r")[0] == '#'
	seen := false // whether the line has a character other than white space
	for i := 0; i < len(body); i++ {
		switch c := body[i]; {
		case c == '\n' && !inString:
			return i + 1
		case comment:
		case c == '\\':
			i++
			if i < len(body) && body[i] == '\n' && !inString {
				return i + 1
			}
			seen = true
		case c == ' ' && seen && !inString:
			inFields = true
		case c == '"' && inFields:
			inString = !inString
		case c != ' ' && c != '\t' && c != '\r':
			seen = true
		}
	}
	return len(body)
}

// escapeLiteralBackslashes escapes literal backslashes in string fields. InfluxDB recognizes only
// \" and \\ as escapes, but the lineprotocol decoder would also interpret \n, \r and \t.
func escapeLiteralBackslashes(line []byte) []byte {
	if !bytes.ContainsRune(line, '\\') {
		return line
	}
	kept := make([]byte, 0, len(line)+8)
	inFields, inString := false, false
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == '\\' && i+1 < len(line):
			i++
			if inString && line[i] != '"' && line[i] != '\\' {
				kept = append(kept, '\\')
			}
			kept = append(kept, c)
		case c == ' ' && !inString:
			inFields = true
		case c == '"' && inFields:
			inString = !inString
		}
		kept = append(kept, line[i])
	}
	return kept
}

func parseLine(text []byte, unit precision, now time.Time) (point, error) {
	d := lineprotocol.NewDecoderWithBytes(text)
	if !d.Next() {
		return point{}, errors.New("no point")
	}
	m, err := d.Measurement()
	if err != nil {
		return point{}, err
	}
	p := point{Table: string(m)}
	for {
		key, text, err := d.NextTag()
		if err != nil {
			return point{}, err
		}
		if key == nil {
			break
		}
		p.Values = append(p.Values, points.Value{Name: string(key), IsTag: true, Value: string(text)})
	}
	for {
		key, field, err := d.NextField()
		if err != nil {
			return point{}, err
		}
		if key == nil {
			break
		}
		p.Values = append(p.Values, points.Value{Name: string(key), Value: field.Interface()})
	}
	if p.Time, err = unit.decodeTime(d, now); err != nil {
		return point{}, err
	}
	if d.Next() {
		return point{}, errors.New("more than one point")
	}
	err = dedupeFields(&p)
	return p, err
}

// decodeTime decodes the timestamp of d's current point. A missing timestamp defaults to now.
func (u precision) decodeTime(d *lineprotocol.Decoder, now time.Time) (time.Time, error) {
	if u.multiplier == 1 {
		return d.Time(u.unit, now)
	}
	text, err := d.TimeBytes()
	if err != nil || text == nil {
		return now.Truncate(time.Duration(u.multiplier) * time.Second), err
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil || n > math.MaxInt64/u.multiplier || n < math.MinInt64/u.multiplier {
		return time.Time{}, fmt.Errorf("%q is no time", text)
	}
	return time.Unix(n*u.multiplier, 0).UTC(), nil
}

// dedupeFields removes duplicate fields and keeps the last value, like InfluxDB. It returns an
// error for a duplicate tag, also like InfluxDB.
func dedupeFields(p *point) error {
	at := make(map[string]int, len(p.Values))
	kept := p.Values[:0]
	for _, v := range p.Values {
		key := strings.ToLower(v.Name)
		before, twice := at[key]
		switch {
		case !twice:
			at[key] = len(kept)
			kept = append(kept, v)
		case v.IsTag || kept[before].IsTag:
			return fmt.Errorf("%q is given twice", v.Name)
		default:
			kept[before] = v
		}
	}
	p.Values = kept
	return nil
}
