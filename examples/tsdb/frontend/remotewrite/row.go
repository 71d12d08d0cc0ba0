package remotewrite

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
)

// These columns are in every table. The primary key is metric, series and ts.
const (
	timeColumn    = "ts"
	metricColumn  = "metric"
	seriesColumn  = "series"
	valueColumn   = "value"
	specialColumn = "special"
)

const (
	metricLabel = "__name__"
	// staleBits is the NaN with which Prometheus marks the end of a series.
	staleBits = 0x7ff0000000000002
	// maxLabelBytes limits the labels of a series, so that a row fits into a request to a datanode.
	maxLabelBytes = 1 << 20
)

func (s *series) metric() string {
	for _, l := range s.labels {
		if l.name == metricLabel {
			return l.value
		}
	}
	return ""
}

func (s *series) labelBytes() (n int) {
	for _, l := range s.labels {
		n += len(l.name) + len(l.value)
	}
	return n
}

// labelValues returns the values that all rows of the series share. The metric comes first. It
// reuses the memory of buffer.
func (s *series) labelValues(buffer []points.Value) ([]points.Value, error) {
	if len(s.labels) == 0 {
		return nil, errors.New("the series has no labels")
	}
	if len(s.labels) > cluster.MaxColumns || s.labelBytes() > maxLabelBytes {
		return nil, fmt.Errorf("the series has more than %d labels, or more than %d bytes of labels", cluster.MaxColumns, maxLabelBytes)
	}
	slices.SortFunc(s.labels, func(a, b label) int { return strings.Compare(a.name, b.name) })
	values := buffer[:0]
	values = append(values,
		points.Value{Name: metricColumn, IsTag: true, Value: s.metric()},
		points.Value{Name: seriesColumn, IsTag: true, Value: seriesID(s.labels)})
	for i, l := range s.labels {
		switch {
		case i > 0 && l.name == s.labels[i-1].name:
			return nil, fmt.Errorf("label %.100q is given twice", l.name)
		case l.name == "" || !utf8.ValidString(l.name) || !utf8.ValidString(l.value):
			return nil, fmt.Errorf("label %.100q has no name, or is not UTF-8", l.name)
		case l.name != metricLabel:
			values = append(values, points.Value{Name: columnName(l.name), Value: l.value})
		}
	}
	return values, nil
}

func metricOf(p points.Point) string { return fmt.Sprint(p.Values[0].Value) }

// seriesID returns a hash of sorted labels. It is part of stored keys, so it must never change.
func seriesID(labels []label) string {
	text := make([]byte, 0, 512)
	for _, l := range labels {
		text = protowire.AppendString(protowire.AppendString(text, l.name), l.value)
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16])
}

// columnName returns the column of a label. Different labels get different columns, although SQL
// ignores letter case. The name doesn't depend on the table, so all frontends agree on it.
func columnName(label string) string {
	switch label {
	case timeColumn, metricColumn, seriesColumn, valueColumn, specialColumn:
		return label + "^"
	}
	name := make([]byte, 0, 64)
	for _, c := range []byte(label) {
		switch {
		case 'A' <= c && c <= 'Z':
			name = append(name, '^', c)
		case c <= ' ' || c > '~' || c == '^' || c == '%' || c == '`':
			name = hex.AppendEncode(append(name, '%'), []byte{c})
		default:
			name = append(name, c)
		}
	}
	return string(name)
}

// appendValues appends the columns value and special. The latter names the values that SQL lacks.
func (s sample) appendValues(values []points.Value) []points.Value {
	f, special := math.Float64frombits(s.bits), ""
	isFinite := !math.IsNaN(f) && !math.IsInf(f, 0)
	switch {
	case s.bits == staleBits:
		f, special = 0, "stale"
	case !isFinite || f == 0 && math.Signbit(f):
		f, special = 0, strconv.FormatFloat(f, 'g', -1, 64)
	}
	return append(values,
		points.Value{Name: valueColumn, Value: f, IsNull: !isFinite},
		points.Value{Name: specialColumn, Value: special, IsNull: special == ""})
}
