package batch

import (
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// TypedValue is like Value, but returns a partition.Value.
func TypedValue(c *tsdbpb.ColumnValues, row int) partition.Value {
	return ToTyped(c.GetType(), Value(c, row))
}

// AppendTyped appends v to a column that has the given number of rows. v must be NULL or have the
// column's type.
func AppendTyped(c *tsdbpb.ColumnValues, rows int, v partition.Value) {
	appendValue(c, rows, FromTyped(v))
}

// ToTyped converts a value of a column of type t to a partition.Value.
func ToTyped(t metasrvpb.DataType, v any) partition.Value {
	switch v := v.(type) {
	case bool:
		return partition.Bool(v)
	case int64:
		if t == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
			return partition.Timestamp(v)
		}
		return partition.Int64(v)
	case uint64:
		return partition.Uint64(v)
	case float64:
		return partition.Float64(v)
	case string:
		return partition.String(v)
	case []byte:
		return partition.Bytes(v)
	}
	return partition.Null()
}

// FromTyped is the inverse of ToTyped.
func FromTyped(v partition.Value) any {
	switch v.Type() {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		return v.Int64() != 0
	case metasrvpb.DataType_DATA_TYPE_INT64, metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		return v.Int64()
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		return v.Uint64()
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		return v.Float64()
	case metasrvpb.DataType_DATA_TYPE_STRING:
		return v.Text()
	case metasrvpb.DataType_DATA_TYPE_BYTES:
		return []byte(v.Text())
	}
	return nil
}
