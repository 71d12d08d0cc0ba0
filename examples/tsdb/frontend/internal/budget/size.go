package budget

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// ValueBytes is the size of a value without text.
const ValueBytes = 32

// Size estimates the bytes of a value of the engine. Shared parts count each time, as in a copy.
func Size(v any) int64 { return sizeAt(v, 0) }

// sizeAt counts the indentation of JSON, which also bounds its depth.
func sizeAt(v any, depth int64) int64 {
	size := ValueBytes + depth
	switch v := v.(type) {
	case string:
		size += int64(len(v))
	case []byte:
		size += int64(len(v))
	case types.GeometryValue:
		size += int64(len(v.Serialize()))
	case sql.JSONWrapper:
		document, _ := v.ToInterface() // an invalid document fails where it is used
		return sizeAt(document, depth)
	case types.JsonArray:
		for _, member := range v {
			size += sizeAt(member, depth+1)
		}
	case types.JsonObject:
		for key, member := range v {
			size += int64(len(key)) + sizeAt(member, depth+1)
		}
	}
	return size
}

// RowSize is Size for a row.
func RowSize(row sql.Row) int64 {
	size := int64(ValueBytes)
	for _, v := range row {
		size += Size(v)
	}
	return size
}
