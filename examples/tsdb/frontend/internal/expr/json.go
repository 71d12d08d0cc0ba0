package expr

import (
	"encoding/json"
	"math"
	"regexp"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// The engine keeps the numbers of JSON as floats.
var errLongJSONInteger = Refuse("an integer of more than 15 digits in JSON", "write it as a string")

// toJSON returns v as a JSON value. Text becomes a JSON string.
func toJSON(v Value, from shape) (Value, error) {
	if document, ok := v.(sql.JSONWrapper); ok {
		v, err := document.ToInterface()
		return types.JSONDocument{Val: v}, err
	}
	to := textShape
	switch {
	case from.isCondition:
		return asDocument(v != Value(int64(0))), nil
	case from.kind == kindBytes:
		return nil, Refuse("a binary string in JSON", "use HEX")
	case from.isNumber():
		to = floatShape
	case from.isTemporal():
		from.scale = maxTimeScale
	}
	v, err := convert(v, from, to)
	if f, ok := v.(float64); ok && math.Abs(f) >= 1e15 {
		err = errLongJSONInteger
	}
	return types.JSONDocument{Val: v}, err
}

var jsonScalarPattern = regexp.MustCompile(`"(?:\\.|[^"\\])*"\s*:?|[\d.]+`)

// document returns argument i as JSON. Text is parsed.
func (c *Call) document(i int) Value {
	if c.args[i].kind != kindText {
		return c.as(i, jsonShape)
	}
	var document types.JSONDocument
	if err := json.Unmarshal([]byte(c.bytes(i)), &document.Val); err != nil {
		return c.refuse("of invalid JSON", "test it with JSON_VALID")
	}
	for _, scalar := range jsonScalarPattern.FindAllString(c.bytes(i), -1) {
		if strings.HasSuffix(scalar, ":") && !strings.Contains(scalar, `\u`) {
			c.fail(checkKey(strings.Trim(scalar, "\": \t\r\n")))
		}
		if len(integerPrefix.FindString(scalar)) > 15 {
			return c.fail(errLongJSONInteger)
		}
	}
	return document
}

// member returns argument i as a member of an array or an object.
func (c *Call) member(i int) Value {
	return arg[types.JSONDocument](c, i, jsonShape).Val
}

func jsonArray(c *Call) Value {
	array := make(types.JsonArray, len(c.args))
	for i := range array {
		array[i] = c.member(i)
	}
	return types.JSONDocument{Val: array}
}

// checkKey refuses the keys that the engine would print without their escapes.
func checkKey(key string) error {
	if strings.ContainsFunc(key, func(r rune) bool { return r == '"' || r == '\\' || r < ' ' }) {
		return Refuse("a key of JSON that needs an escape", "remove quotes, backslashes and control characters with REPLACE")
	}
	return nil
}

func jsonObject(c *Call) Value {
	object := types.JsonObject{}
	for i := 0; i < len(c.args); i += 2 {
		if i+1 == len(c.args) || c.get(i) == nil {
			return c.refuse("without a key or a value", "give pairs whose keys are not NULL")
		}
		c.fail(checkKey(c.bytes(i)))
		object[arg[string](c, i, textShape)] = c.member(i + 1)
	}
	return types.JSONDocument{Val: object}
}

var jsonStepPattern = regexp.MustCompile(`^(?:\.([\pL_][\pL\w]*)|\."([^"\\]*)"|\[(\d+)\])`)

// lookup follows the path in argument i, if there is one, through the document in argument 0.
func (c *Call) lookup(i int) (v Value, found bool) {
	document, found := c.document(0).(types.JSONDocument)
	path, valid := strings.CutPrefix(c.bytes(i), "$")
	for v = document.Val; path != "" || !valid && i < len(c.args); {
		step := jsonStepPattern.FindStringSubmatch(path)
		if step == nil || !valid {
			return c.refuse("with this path", "use only keys and indexes, as in '$.a[0]'"), false
		}
		has := false
		if array, isArray := v.(types.JsonArray); step[3] == "" {
			object, _ := v.(types.JsonObject)
			v, has = object[step[1]+step[2]]
		} else if n := atoi(step[3]); n < len(array) {
			v, has = array[n], true
		} else {
			has = !isArray && n == 0
		}
		path, found = path[len(step[0]):], found && has
	}
	return v, found
}

// atPath defines a function of the value at a path.
func atPath(params string, result shape, f func(Value) Value) definition {
	return definition{params, returns(result), func(c *Call) Value {
		if v, found := c.lookup(1); found {
			return f(v)
		}
		return nil
	}}
}

func asDocument(v Value) Value { return types.JSONDocument{Val: v} }

func jsonScalar(v Value) Value {
	if _, isText := v.(string); isText || v == nil {
		return v
	}
	return asDocument(v)
}

func jsonLength(v Value) Value {
	switch v := v.(type) {
	case types.JsonArray:
		return len(v)
	case types.JsonObject:
		return len(v)
	}
	return 1
}

func jsonUnquote(c *Call) Value {
	text := c.bytes(0)
	if len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"' {
		document, _ := c.document(0).(types.JSONDocument)
		return document.Val
	}
	return text
}
