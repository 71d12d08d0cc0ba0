package expr

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql/types"
)

func jsonArray(c *Call) Value {
	array := make(types.JsonArray, len(c.args))
	for i := range array {
		array[i] = c.member(i)
	}
	return asDocument(array)
}

func jsonObject(c *Call) Value {
	object := types.JsonObject{}
	for i := 0; i < len(c.args); i += 2 {
		if i+1 == len(c.args) || c.get(i) == nil {
			return c.refuse("without a key or a value", "give pairs whose keys are not NULL")
		}
		object[arg[string](c, i, textShape)] = c.member(i + 1)
	}
	return asDocument(object)
}

func asArray(v Value) types.JsonArray {
	if array, ok := v.(types.JsonArray); ok {
		return array
	}
	return types.JsonArray{v}
}

func jsonScalar(_ *Call, v Value) Value {
	if _, isText := v.(string); isText || v == nil {
		return v
	}
	return asDocument(v)
}

func jsonLength(_ *Call, v Value) Value {
	if object, ok := v.(types.JsonObject); ok {
		return len(object)
	}
	return len(asArray(v))
}

func jsonKeys(_ *Call, v Value) Value {
	if jsonTypeOf(v) != "OBJECT" {
		return nil
	}
	keys, array := members(v)
	for i, key := range keys {
		array[i] = key
	}
	return asDocument(array)
}

func jsonDepth(v Value) (depth int) {
	_, values := members(v)
	for _, member := range values {
		depth = max(depth, jsonDepth(member))
	}
	return depth + 1
}

func jsonType(c *Call) Value {
	if cast, ok := c.args[0].source.(*Call); ok && cast.name == "as json" && cast.args[0].isTemporal() {
		return cast.args[0].String() // a document keeps a time as a string
	}
	document := c.document(0)
	if text, ok := document.(string); ok && c.args[0].kind == kindJSON && strings.HasPrefix(text, jsonBytesPrefix) {
		return "BLOB"
	}
	return jsonTypeOf(document)
}

func jsonUnquote(c *Call) Value {
	text := c.bytes(0)
	if len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"' {
		return c.document(0)
	}
	return text
}

func jsonPretty(c *Call) Value {
	var indented bytes.Buffer
	document := c.document(0)
	if text := appendJSON(nil, document); c.reserve(4 * int64(len(text)) * int64(jsonDepth(document))) {
		c.fail(json.Indent(&indented, text, "", "  "))
	}
	return indented.String()
}

func (c *Call) containsJSON(whole, part Value) bool {
	switch whole := whole.(type) {
	case types.JsonArray:
		return !slices.ContainsFunc(asArray(part), func(wanted Value) bool {
			return c.check(true, c.ctx.Err()) == nil || !slices.ContainsFunc(whole, func(v Value) bool {
				return (jsonTypeOf(wanted) != "ARRAY" || jsonTypeOf(v) == "ARRAY") && c.containsJSON(v, wanted)
			})
		})
	case types.JsonObject:
		object, isObject := part.(types.JsonObject)
		for key, wanted := range object {
			if v, ok := whole[key]; !ok || !c.containsJSON(v, wanted) {
				return false
			}
		}
		return isObject
	}
	return compareJSON(whole, part) == 0
}

func jsonOverlaps(c *Call) Value {
	a, b := c.document(0), c.document(1)
	parts := func(v Value) types.JsonArray {
		if jsonTypeOf(a) != "OBJECT" || jsonTypeOf(b) != "OBJECT" {
			return slices.Clone(asArray(v))
		}
		keys, pairs := members(v)
		for i, key := range keys {
			pairs[i] = types.JsonArray{key, pairs[i]}
		}
		return pairs
	}
	sorted := parts(a)
	slices.SortFunc(sorted, compareJSON)
	return slices.ContainsFunc(parts(b), func(v Value) bool {
		_, found := slices.BinarySearchFunc(sorted, v, compareJSON)
		return found
	})
}

func jsonMerge(c *Call) Value {
	merged := cloneJSON(c.document(0))
	for i := 1; i < len(c.args); i++ {
		merged = mergeJSON(merged, cloneJSON(c.document(i)))
	}
	return asDocument(merged)
}

// mergeJSON keeps all values of a and b. It overwrites a.
func mergeJSON(a, b Value) Value {
	merged, isObject := a.(types.JsonObject)
	if !isObject || jsonTypeOf(b) != "OBJECT" {
		return append(asArray(a), asArray(b)...)
	}
	for key, v := range b.(types.JsonObject) {
		if earlier, ok := merged[key]; ok {
			v = mergeJSON(earlier, v)
		}
		merged[key] = v
	}
	return merged
}

func jsonMergePatch(c *Call) Value {
	merged, isKnown := Value(nil), false
	for i := range c.args {
		if c.get(i) == nil {
			isKnown = false
		} else if patch := c.document(i); i == 0 || jsonTypeOf(patch) != "OBJECT" {
			merged, isKnown = patch, true
		} else {
			merged = applyPatch(merged, patch)
		}
	}
	if !isKnown {
		return nil
	}
	return asDocument(merged)
}

// applyPatch follows RFC 7396.
func applyPatch(target, patch Value) Value {
	changes, isObject := patch.(types.JsonObject)
	if !isObject {
		return patch
	}
	merged := types.JsonObject{}
	if object, ok := target.(types.JsonObject); ok {
		maps.Copy(merged, object)
	}
	for key, v := range changes {
		if merged[key] = applyPatch(merged[key], v); v == nil {
			delete(merged, key)
		}
	}
	return merged
}
