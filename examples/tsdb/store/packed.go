package store

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"modernc.org/sqlite"
)

// packed has the values of some columns of a row. Each follows a varint with its column id and, in
// the lowest kindBits, its protobuf wire type. The ids ascend, and NULL takes no space.
type packed []byte

const (
	kindBits, kindMask   = 2, 3
	invalidPackedMessage = "the packed values of a row are invalid"
)

var errInvalidPacked = fmt.Errorf("%w: %s", ErrDamaged, invalidPackedMessage)

func (p packed) withTag(id uint64, kind protowire.Type) packed {
	return protowire.AppendVarint(p, id<<kindBits|uint64(kind))
}

// with appends a result of toSQL that is not NULL.
func (p packed) with(id uint64, v driver.Value) packed {
	if f, ok := v.(float64); ok && f == math.Trunc(f) && math.Abs(f) < 1<<48 {
		v = int64(f) // is shorter
	}
	switch v := v.(type) {
	case int64:
		return protowire.AppendVarint(p.withTag(id, protowire.VarintType), protowire.EncodeZigZag(v))
	case float64:
		return protowire.AppendFixed64(p.withTag(id, protowire.Fixed64Type), math.Float64bits(v))
	case string:
		return protowire.AppendString(p.withTag(id, protowire.BytesType), v)
	case []byte:
		return protowire.AppendBytes(p.withTag(id, protowire.BytesType), v)
	}
	return p
}

// packedValue is a valid part of packed: one value with its tag.
type packedValue []byte

// eachPacked calls fn for the values in a blob from SQLite. NULL has none.
func eachPacked(blob driver.Value, fn func(id uint64, v packedValue) error) error {
	var previous uint64
	for p, _ := blob.([]byte); len(p) > 0; {
		tag, n := protowire.ConsumeVarint(p)
		size := -1
		if kind := protowire.Type(tag & kindMask); n > 0 && kind <= protowire.BytesType {
			size = protowire.ConsumeFieldValue(0, kind, p[n:])
		}
		id := tag >> kindBits
		if size < 0 || id <= previous {
			return errInvalidPacked
		}
		if err := fn(id, p[:n+size]); err != nil {
			return err
		}
		p, previous = p[n+size:], id
	}
	return nil
}

// as returns v as a value of an SQLite type.
func (v packedValue) as(sqlType string) (driver.Value, error) {
	tag, n := protowire.ConsumeVarint(v)
	switch kind := protowire.Type(tag & kindMask); {
	case kind == protowire.VarintType && sqlType == "INTEGER":
		x, _ := protowire.ConsumeVarint(v[n:])
		return protowire.DecodeZigZag(x), nil
	case kind == protowire.VarintType && sqlType == "REAL":
		x, _ := protowire.ConsumeVarint(v[n:])
		return float64(protowire.DecodeZigZag(x)), nil
	case kind == protowire.Fixed64Type && sqlType == "REAL":
		x, _ := protowire.ConsumeFixed64(v[n:])
		return math.Float64frombits(x), nil
	case kind == protowire.BytesType && sqlType == "TEXT":
		x, _ := protowire.ConsumeString(v[n:])
		return x, nil
	case kind == protowire.BytesType && sqlType == "BLOB":
		x, _ := protowire.ConsumeBytes(v[n:])
		return x, nil
	}
	return nil, errInvalidPacked
}

// registerFunctions adds the SQL functions for packed values to all later connections.
var registerFunctions = sync.OnceValue(func() error {
	return errors.Join(
		sqlite.RegisterFunction("unpack", &sqlite.FunctionImpl{NArgs: 3, Deterministic: true, VolatileArgs: true, Scalar: unpack}),
		sqlite.RegisterFunction("merge_packed", &sqlite.FunctionImpl{NArgs: 2, Deterministic: true, Scalar: mergePacked}))
})

// unpack is the SQL function unpack(blob, column id, SQLite type).
func unpack(_ *sqlite.FunctionContext, args []driver.Value) (result driver.Value, err error) {
	wanted, _ := args[1].(int64)
	sqlType, _ := args[2].(string)
	err = eachPacked(args[0], func(id uint64, v packedValue) (err error) {
		if int64(id) == wanted {
			result, err = v.as(sqlType)
		}
		return err
	})
	return result, err
}

// mergePacked is the SQL function merge_packed(older blob, newer blob).
func mergePacked(_ *sqlite.FunctionContext, blobs []driver.Value) (driver.Value, error) {
	values, merged := map[uint64]packedValue{}, []byte{}
	for _, blob := range blobs {
		err := eachPacked(blob, func(id uint64, v packedValue) error {
			values[id] = v
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(values)) {
		merged = append(merged, values[id]...)
	}
	return merged, nil
}
