package partition

import (
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// FormatBound formats a bound for messages: 'm' or ('m', 10). A nil bound is NULL, the lowest key.
func FormatBound(bound *metasrvpb.RangeBound) string {
	values := make([]Value, max(1, len(bound.GetValues())))
	for i, m := range bound.GetValues() {
		values[i], _ = FromProto(m) // an unknown kind shows as NULL
	}
	return formatTuple(values)
}

// ParseBound returns the bound with the given values in columns. It converts each value to the type
// of its column, and parses strings for that. Its ErrInvalidArgument names field.
func ParseBound(field string, values []*metasrvpb.Value, columns []string, schema *metasrvpb.TableSchema) (*metasrvpb.RangeBound, error) {
	p, err := newWithColumns(field, columns, schema)
	if err != nil {
		return nil, err
	}
	if len(values) != len(columns) {
		return nil, metasrv.InvalidArgument(field, "needs one value for each partition column (%s), but has %d", strings.Join(columns, ", "), len(values))
	}
	bound := &metasrvpb.RangeBound{}
	for i, m := range values {
		v, err := FromProto(m)
		parsed := v
		if err == nil && v.kind == kindString {
			parsed, err = parseText(v.str, kind(p.types[i]))
		}
		if err == nil && !v.IsMaxValue() {
			parsed, err = p.coerce(i, parsed)
		}
		if err != nil {
			hint := ""
			if kind(p.types[i]) == kindTimestamp {
				hint = ". Write a time like this: '2026-12-25 10:00:00', in the years 1678 to 2261"
			}
			return nil, metasrv.InvalidArgument(field, "%s is no value of column %q, which has type %s%s", v, columns[i], typeName(p.types[i]), hint)
		}
		bound.Values = append(bound.Values, parsed.Proto())
	}
	return bound, nil
}

func parseText(text string, k kind) (Value, error) {
	switch k {
	case kindBool:
		b, err := strconv.ParseBool(text)
		return Bool(b), err
	case kindInt64:
		i, err := strconv.ParseInt(text, 10, 64)
		return Int64(i), err
	case kindUint64:
		u, err := strconv.ParseUint(text, 10, 64)
		return Uint64(u), err
	case kindFloat64:
		f, err := strconv.ParseFloat(text, 64)
		return Float64(f), err
	case kindTimestamp:
		for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04", time.DateOnly} {
			if t, err := time.Parse(layout, text); err == nil && time.Unix(0, t.UnixNano()).Equal(t) {
				return Timestamp(t.UnixNano()), nil
			}
		}
		return Value{}, strconv.ErrSyntax
	}
	return String(text), nil
}
