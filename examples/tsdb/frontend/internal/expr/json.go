package expr

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"
)

// jsonBytesPrefix starts a binary string in a document.
const jsonBytesPrefix = "base64:type15:"

// toJSON returns v as a JSON value. Text becomes a JSON string, and a number keeps its Go type.
func toJSON(v Value, from shape) (Value, error) {
	if document, ok := v.(sql.JSONWrapper); ok {
		v, err := document.ToInterface()
		return asDocument(v), err
	}
	switch {
	case from.isCondition:
		return asDocument(v != Value(int64(0))), nil
	case from.isGeometry:
		return nil, Refuse("a geometry in JSON", "use ST_AsGeoJSON")
	case from.kind == kindBytes:
		return asDocument(jsonBytesPrefix + base64.StdEncoding.EncodeToString([]byte(v.(string)))), nil
	case from.isNumber():
		return asDocument(v), nil
	case from.isTemporal():
		from.scale = maxTimeScale
	}
	v, err := convert(v, from, textShape)
	return asDocument(v), err
}

func asDocument(v Value) Value { return types.JSONDocument{Val: v} }

// document returns the JSON value of argument i. Text is parsed.
func (c *Call) document(i int) (v Value) {
	if c.args[i].kind != kindText {
		return c.member(i)
	}
	decoder := json.NewDecoder(strings.NewReader(c.bytes(i)))
	decoder.UseNumber()
	if decoder.Decode(&v) != nil || strings.TrimSpace(c.bytes(i)[decoder.InputOffset():]) != "" {
		return c.refuse("of invalid JSON", "test it with JSON_VALID")
	}
	return copyJSON(v, func(v Value) Value {
		if n, ok := v.(json.Number); ok {
			if large, err := strconv.ParseUint(n.String(), 10, 64); err == nil && large > math.MaxUint32 {
				return large
			}
			return cmp.Or(orNull(n.Int64()), c.check(n.Float64()))
		}
		return v
	})
}

// member returns argument i as a member of an array or an object.
func (c *Call) member(i int) Value { return arg[types.JSONDocument](c, i, jsonShape).Val }

// copyJSON returns v with other scalars.
func copyJSON(v Value, scalar func(Value) Value) Value {
	switch v := v.(type) {
	case types.JsonArray:
		array := make(types.JsonArray, len(v))
		for i, member := range v {
			array[i] = copyJSON(member, scalar)
		}
		return array
	case types.JsonObject:
		object := make(types.JsonObject, len(v))
		for name, member := range v {
			object[name] = copyJSON(member, scalar)
		}
		return object
	}
	return scalar(v)
}

func cloneJSON(v Value) Value { return copyJSON(v, func(scalar Value) Value { return scalar }) }

// exactJSON is a document in the hands of the engine. By itself, the engine prints keys without
// their escapes, and compares integers as floats.
type exactJSON struct{ types.JSONDocument }

// GetBytes implements types.JSONBytes.
func (j exactJSON) GetBytes() ([]byte, error) { return appendJSON(nil, j.Val), nil }

// Type implements types.ComparableJSON.
func (j exactJSON) Type(context.Context) (string, error) { return jsonTypeOf(j.Val), nil }

// Compare implements types.ComparableJSON.
func (j exactJSON) Compare(other Value) (order int, err error) {
	if document, ok := other.(sql.JSONWrapper); ok {
		other, err = document.ToInterface()
	}
	return compareJSON(j.Val, other), err
}

// members returns the values of an array, or the keys and values of an object in MySQL's order.
func members(v Value) (keys []string, values types.JsonArray) {
	values, _ = v.(types.JsonArray)
	if object, ok := v.(types.JsonObject); ok {
		keys = slices.SortedFunc(maps.Keys(object), func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
		for _, key := range keys {
			values = append(values, object[key])
		}
	}
	return keys, values
}

// separatorEscapes undoes the escapes that Go writes and MySQL doesn't.
var separatorEscapes = strings.NewReplacer(`\\`, `\\`, `\u2028`, "\u2028", `\u2029`, "\u2029")

func appendJSON(text []byte, v Value) []byte {
	brackets := "[]"
	switch v := v.(type) {
	case types.JsonArray:
	case types.JsonObject:
		brackets = "{}"
	case float64:
		return append(text, FormatFloat(v)...)
	case decimal.Decimal:
		return append(text, v.StringFixed(max(0, -v.Exponent()))...)
	default:
		scalar, _ := types.MarshallJsonValue(v) // fails only for values that are not JSON
		return append(text, separatorEscapes.Replace(string(scalar))...)
	}
	text = append(text, brackets[0])
	keys, values := members(v)
	for i, member := range values {
		if i > 0 {
			text = append(text, ", "...)
		}
		if keys != nil {
			text = append(appendJSON(text, keys[i]), ": "...)
		}
		text = appendJSON(text, member)
	}
	return append(text, brackets[1])
}

func jsonTypeOf(v Value) string {
	switch v.(type) {
	case nil:
		return "NULL"
	case bool:
		return "BOOLEAN"
	case string:
		return "STRING"
	case types.JsonObject:
		return "OBJECT"
	case uint64:
		return "UNSIGNED INTEGER"
	case float64:
		return "DOUBLE"
	case decimal.Decimal:
		return "DECIMAL"
	case int, int64:
		return "INTEGER"
	}
	return "ARRAY"
}

// jsonRanks orders values of different types. Numbers have the rank 0.
var jsonRanks = map[string]int{"NULL": -1, "STRING": 1, "OBJECT": 2, "ARRAY": 3, "BOOLEAN": 4}

func compareJSON(a, b Value) int {
	keysA, valuesA := members(a)
	keysB, valuesB := members(b)
	switch rankA, rankB := jsonRanks[jsonTypeOf(a)], jsonRanks[jsonTypeOf(b)]; {
	case rankA != rankB:
		return cmp.Compare(rankA, rankB)
	case len(valuesA)+len(valuesB) > 0:
		return cmp.Or(cmp.Compare(len(keysA), len(keysB)), slices.Compare(keysA, keysB), slices.CompareFunc(valuesA, valuesB, compareJSON))
	case rankA == 0:
		x, _ := toDecimal(a, jsonShape, false) // numbers never fail
		y, _ := toDecimal(b, jsonShape, false)
		return x.Cmp(y)
	}
	return strings.Compare(fmt.Sprint(a), fmt.Sprint(b))
}
