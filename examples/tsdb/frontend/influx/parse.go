package influx

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/influxdata/line-protocol/v2/lineprotocol"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
)

// point is one line of line protocol. Its Number is the number of the line.
type point = points.Point

const (
	// longLineBytes limits a line without its string values, because the decoder's errors quote
	// whole tokens.
	longLineBytes = 2 << 20
	// sampledLineBytes is the length of the longest line that parseSample parses.
	sampledLineBytes = 64 << 10
	// lineCopies is how many times its own size a line needs while it is decoded.
	lineCopies = 4
)

// source is a body of line protocol. It implements points.Source.
type source struct {
	body []byte
	// policy is the retention policy that the request names. A comment of an export replaces it.
	policy string
	unit   precision
	now    time.Time
	// reservation includes the memory for decoding a line of longestLine bytes.
	reservation *cluster.Reservation
	longestLine int
	// parsed is called after each pass over the body.
	parsed  func()
	dropped droppedLines
}

// Each implements points.Source. It drops invalid lines.
func (s *source) Each(visit func(point) error) error {
	defer s.parsed()
	s.dropped = droppedLines{}
	var buffer []points.Value
	policy := s.policy
	onComment := func(text []byte) {
		if name, ok := exportedPolicy(text); ok {
			policy = name
		}
	}
	for number, text := range logicalLines(s.body, onComment) {
		if err := checkPolicy(policy); err != nil {
			s.dropped.add(number, nil, err)
			continue
		}
		if len(text) > s.longestLine {
			if err := s.reservation.Grow(lineCopies * (len(text) - s.longestLine)); err != nil {
				return err
			}
			s.longestLine = len(text)
		}
		p, err := parseLine(text, s.unit, s.now, buffer)
		if err != nil {
			if bytes.ContainsRune(bytes.TrimSpace(text), '\r') && !bytes.ContainsRune(text, '\n') {
				err = errors.New("lines must end in LF or CRLF, not in CR")
			}
			s.dropped.add(number, text, err)
			continue
		}
		p.Number = number
		p.RetentionPolicy = policy
		buffer = p.Values
		if err := visit(p); err != nil {
			return err
		}
	}
	return nil
}

// Refuse implements points.Source.
func (s *source) Refuse(p point, err error) { s.dropped.add(p.Number, nil, err) }

// parseSample returns a sample of the points in body. It divides body into equal parts, and parses
// the line in the middle of each. A long line may be returned more than once. Invalid and very long
// lines are skipped.
func parseSample(body []byte, unit precision, now time.Time, parts int) []point {
	var points []point
	end, part := 0, 0
	middle := func() int { return (2*part + 1) * len(body) / (2 * parts) }
	for _, text := range logicalLines(body, func([]byte) {}) {
		if part == parts {
			break
		}
		if end += len(text) + 1; end <= middle() {
			continue
		}
		if len(text) > sampledLineBytes {
			text = nil
		}
		p, err := parseLine(text, unit, now, nil)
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

// checkLongLine refuses a line for which the decoder could build a huge error.
func checkLongLine(text []byte) error {
	if len(text) <= longLineBytes {
		return nil
	}
	outside := len(text)
	scanPoint(text, func(start, end int) { outside -= end - start })
	if outside > longLineBytes || !utf8.Valid(text) {
		return fmt.Errorf("the line has more than %d bytes besides its strings, or is not UTF-8", longLineBytes)
	}
	return nil
}

// parseLine parses a point. It reuses the memory of buffer for the values.
func parseLine(text []byte, unit precision, now time.Time, buffer []points.Value) (point, error) {
	if err := checkLongLine(text); err != nil {
		return point{}, err
	}
	d := lineprotocol.NewDecoderWithBytes(escapeLiteralBackslashes(text))
	if !d.Next() {
		return point{}, errors.New("no point")
	}
	m, err := d.Measurement()
	if err != nil {
		return point{}, err
	}
	p, indexByName := point{Table: string(m), Values: buffer[:0]}, map[string]int{}
	for {
		key, text, err := d.NextTag()
		if err != nil {
			return point{}, err
		}
		if key == nil {
			break
		}
		if err := addValue(&p, indexByName, points.Value{Name: string(key), IsTag: true, Value: string(text)}); err != nil {
			return point{}, err
		}
	}
	for {
		key, field, err := d.NextField()
		if err != nil {
			return point{}, err
		}
		if key == nil {
			break
		}
		if err := addValue(&p, indexByName, points.Value{Name: string(key), Value: field.Interface()}); err != nil {
			return point{}, err
		}
	}
	if p.Time, err = unit.decodeTime(d, now); err != nil {
		return point{}, err
	}
	if d.Next() {
		return point{}, errors.New("more than one point")
	}
	return p, nil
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

// addValue adds v to p. As in InfluxDB, a repeated field keeps its last value, and a repeated tag
// is an error. indexByName has the names of p in lower case.
func addValue(p *point, indexByName map[string]int, v points.Value) error {
	key := strings.ToLower(v.Name)
	switch before, twice := indexByName[key]; {
	case !twice && len(p.Values) == cluster.MaxColumns:
		return fmt.Errorf("the table would have more than %d columns", cluster.MaxColumns)
	case !twice:
		indexByName[key], p.Values = len(p.Values), append(p.Values, v)
	case p.Values[before].IsTag:
		return fmt.Errorf("%q is given twice", v.Name)
	case p.Values[before].Name != v.Name:
		return fmt.Errorf("%q and %q differ only in letter case, so they would share a column", p.Values[before].Name, v.Name)
	default:
		p.Values[before] = v
	}
	return nil
}
