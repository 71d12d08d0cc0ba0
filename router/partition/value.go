package partition

import (
	"encoding/hex"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Value is a value of a column, or NULL. The zero Value is NULL. A Value represents the same values
// as metasrvpb.Value, but without pointers and allocations. Use Compare to compare values, because
// == distinguishes 1 from 1.0.
type Value struct {
	kind kind
	// bits holds the value of a number, boolean or timestamp. Floats are in IEEE 754 form.
	bits uint64
	// str holds the value of a string or byte slice.
	str string
}

type kind uint8

// The kinds of values. Except for kindMax, each equals its DataType number, which the hash encoding
// uses as a type tag.
const (
	kindNull      = kind(metasrvpb.DataType_DATA_TYPE_UNSPECIFIED)
	kindBool      = kind(metasrvpb.DataType_DATA_TYPE_BOOL)
	kindInt64     = kind(metasrvpb.DataType_DATA_TYPE_INT64)
	kindUint64    = kind(metasrvpb.DataType_DATA_TYPE_UINT64)
	kindFloat64   = kind(metasrvpb.DataType_DATA_TYPE_FLOAT64)
	kindString    = kind(metasrvpb.DataType_DATA_TYPE_STRING)
	kindBytes     = kind(metasrvpb.DataType_DATA_TYPE_BYTES)
	kindTimestamp = kind(metasrvpb.DataType_DATA_TYPE_TIMESTAMP)
	kindMax       = kind(math.MaxUint8)
)

func (k kind) String() string {
	switch k {
	case kindNull:
		return "NULL"
	case kindMax:
		return "MAXVALUE"
	}
	return typeName(metasrvpb.DataType(k))
}

func typeName(t metasrvpb.DataType) string {
	return strings.TrimPrefix(t.String(), "DATA_TYPE_")
}

// Null returns NULL.
func Null() Value { return Value{} }

// MaxValue returns the bound that is greater than every value. No row can have it.
func MaxValue() Value { return Value{kind: kindMax} }

// Bool returns a Value for a bool.
func Bool(b bool) Value {
	if b {
		return Value{kind: kindBool, bits: 1}
	}
	return Value{kind: kindBool}
}

// Int64 returns a Value for an int64.
func Int64(i int64) Value { return Value{kind: kindInt64, bits: uint64(i)} }

// Uint64 returns a Value for a uint64.
func Uint64(u uint64) Value { return Value{kind: kindUint64, bits: u} }

// Float64 returns a Value for a float64.
func Float64(f float64) Value { return Value{kind: kindFloat64, bits: math.Float64bits(f)} }

// String returns a Value for a string, which should be valid UTF-8.
func String(s string) Value { return Value{kind: kindString, str: s} }

// Bytes returns a copy of b as a value.
func Bytes(b []byte) Value { return Value{kind: kindBytes, str: string(b)} }

// Timestamp returns a Value for a time in Unix nanoseconds.
func Timestamp(ns int64) Value { return Value{kind: kindTimestamp, bits: uint64(ns)} }

// IsNull reports whether the value is NULL.
func (v Value) IsNull() bool { return v.kind == kindNull }

// IsMaxValue reports whether the value is MAXVALUE.
func (v Value) IsMaxValue() bool { return v.kind == kindMax }

// Type returns the type of the value, or DATA_TYPE_UNSPECIFIED for NULL and MAXVALUE.
func (v Value) Type() metasrvpb.DataType {
	if v.IsMaxValue() {
		return metasrvpb.DataType_DATA_TYPE_UNSPECIFIED
	}
	return metasrvpb.DataType(v.kind)
}

// Int64 returns the number of an INT64, the nanoseconds of a TIMESTAMP, or 0 or 1 for a BOOL.
func (v Value) Int64() int64 { return v.int() }

// Uint64 returns the number of a UINT64.
func (v Value) Uint64() uint64 { return v.bits }

// Float64 returns the number of a FLOAT64.
func (v Value) Float64() float64 { return v.float() }

// Text returns the contents of a STRING or of BYTES, and "" for other types.
func (v Value) Text() string { return v.str }

func (v Value) bool() bool     { return v.bits != 0 }
func (v Value) int() int64     { return int64(v.bits) }
func (v Value) float() float64 { return math.Float64frombits(v.bits) }
func (v Value) isNaN() bool    { return v.kind == kindFloat64 && math.IsNaN(v.float()) }
func (v Value) isNumber() bool {
	return v.kind == kindInt64 || v.kind == kindUint64 || v.kind == kindFloat64
}

// FromProto converts a message to a value. nil and an empty message are NULL. If this version does
// not know the kind of the value, FromProto returns ErrInvalidArgument.
func FromProto(m *metasrvpb.Value) (Value, error) {
	switch k := m.GetKind().(type) {
	case nil:
		if len(m.ProtoReflect().GetUnknown()) > 0 {
			return Value{}, metasrv.InvalidArgument("", "the value has a kind that this version doesn't know")
		}
		return Null(), nil
	case *metasrvpb.Value_MaxValue:
		if !k.MaxValue {
			return Value{}, metasrv.InvalidArgument("max_value", "is false. Leave it out, or give a value")
		}
		return MaxValue(), nil
	case *metasrvpb.Value_BoolValue:
		return Bool(k.BoolValue), nil
	case *metasrvpb.Value_Int64Value:
		return Int64(k.Int64Value), nil
	case *metasrvpb.Value_Uint64Value:
		return Uint64(k.Uint64Value), nil
	case *metasrvpb.Value_Float64Value:
		return Float64(k.Float64Value), nil
	case *metasrvpb.Value_StringValue:
		return String(k.StringValue), nil
	case *metasrvpb.Value_BytesValue:
		return Bytes(k.BytesValue), nil
	case *metasrvpb.Value_TimestampValue:
		return Timestamp(k.TimestampValue), nil
	}
	return Value{}, metasrv.InvalidArgument("", "the value has a kind that this version doesn't know")
}

// Proto converts the value to a message. NULL is an empty message.
func (v Value) Proto() *metasrvpb.Value {
	m := &metasrvpb.Value{}
	switch v.kind {
	case kindMax:
		m.Kind = &metasrvpb.Value_MaxValue{MaxValue: true}
	case kindBool:
		m.Kind = &metasrvpb.Value_BoolValue{BoolValue: v.bool()}
	case kindInt64:
		m.Kind = &metasrvpb.Value_Int64Value{Int64Value: v.int()}
	case kindUint64:
		m.Kind = &metasrvpb.Value_Uint64Value{Uint64Value: v.bits}
	case kindFloat64:
		m.Kind = &metasrvpb.Value_Float64Value{Float64Value: v.float()}
	case kindString:
		m.Kind = &metasrvpb.Value_StringValue{StringValue: v.str}
	case kindBytes:
		m.Kind = &metasrvpb.Value_BytesValue{BytesValue: []byte(v.str)}
	case kindTimestamp:
		m.Kind = &metasrvpb.Value_TimestampValue{TimestampValue: v.int()}
	}
	return m
}

// String returns the value in the style of SQL: NULL, 10, 'hz', x'00ff', MAXVALUE.
func (v Value) String() string {
	switch v.kind {
	case kindBool:
		return strconv.FormatBool(v.bool())
	case kindInt64:
		return strconv.FormatInt(v.int(), 10)
	case kindUint64:
		return strconv.FormatUint(v.bits, 10)
	case kindFloat64:
		return strconv.FormatFloat(v.float(), 'g', -1, 64)
	case kindString:
		return quote(v.str)
	case kindBytes:
		return "x'" + hex.EncodeToString([]byte(v.str)) + "'"
	case kindTimestamp:
		return "'" + time.Unix(0, v.int()).UTC().Format(time.RFC3339Nano) + "'"
	}
	return v.kind.String()
}

// QuotedText returns bytes that are printable UTF-8 as an SQL string: in single quotes, with quotes
// doubled, and without escapes. ok is false for other bytes, and for values of other types.
func (v Value) QuotedText() (text string, ok bool) {
	if v.kind != kindBytes || !utf8.ValidString(v.str) || strings.ContainsFunc(v.str, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return "", false
	}
	return "'" + strings.ReplaceAll(v.str, "'", "''") + "'", true
}

func quote(s string) string {
	q := strconv.Quote(s)
	q = strings.ReplaceAll(q[1:len(q)-1], `\"`, `"`)
	return "'" + strings.ReplaceAll(q, "'", "''") + "'"
}
