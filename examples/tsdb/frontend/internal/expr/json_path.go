package expr

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// jsonStep is a part of a JSON path. It has one of a key, an index or a range, and "**".
type jsonStep struct {
	key string
	// first and last are indexes. -1 is the last element.
	first, last                      int
	isIndex, isRecursive, isWildcard bool
}

const jsonName, jsonIndex = `[\pL_$][\pL\pM\w$]*`, `(\d+|last(?:\s*-\s*\d+)?)`

var (
	jsonNamePattern = regexp.MustCompile("^" + jsonName + "$")
	jsonStepPattern = regexp.MustCompile(
		`^\s*(?:\*\*|\.\s*(\*|` + jsonName + `|"(?:\\.|[^"\\])*")|\[\s*(?:(\*)|` + jsonIndex + `(?:\s+to\s+` + jsonIndex + `)?)\s*\])`)
)

// path parses argument i. An absent argument is the whole document.
func (c *Call) path(i int) (steps []jsonStep) {
	text, valid := strings.CutPrefix(strings.TrimSpace(c.bytes(i)), "$")
	for text != "" || !valid && i < len(c.args) {
		m := jsonStepPattern.FindStringSubmatch(text)
		if m == nil || !valid || text == "**" {
			c.refuse("with an invalid path", "write it as in '$.a[0]'")
			return nil
		}
		s := jsonStep{key: m[1], first: parseIndex(m[3]), last: parseIndex(cmp.Or(m[4], m[3], "last")), isIndex: m[2]+m[3] != ""}
		s.isRecursive = !s.isIndex && s.key == ""
		s.isWildcard = s.isRecursive || s.key == "*" || m[2]+m[4] != ""
		if strings.HasPrefix(s.key, `"`) {
			c.fail(json.Unmarshal([]byte(m[1]), &s.key))
		}
		if m[2] != "" {
			s.key = "*"
		}
		steps, text = append(steps, s), text[len(m[0]):]
	}
	return steps
}

func parseIndex(text string) int {
	if offset, ok := strings.CutPrefix(text, "last"); ok {
		return -1 - atoi(strings.Trim(offset, "- \t\n"))
	}
	return atoi(text)
}

func position(index, length int) int { return index + length*int(truth(index < 0)) }

func hasWildcard(path []jsonStep) bool {
	return slices.ContainsFunc(path, func(s jsonStep) bool { return s.isWildcard })
}

// jsonNode is a value with its path.
type jsonNode struct {
	path  string
	value Value
}

// find returns each node that path selects, once.
func (c *Call) find(document Value, path []jsonStep) []jsonNode {
	nodes := []jsonNode{{"$", document}}
	for _, step := range path {
		parents, seen, size := nodes, map[string]bool{}, int64(0)
		nodes = nil
		for _, parent := range parents {
			step.visit(parent, func(n jsonNode) bool {
				if size += int64(len(n.path)); seen[n.path] || !c.reserve(size) {
					return false
				}
				nodes, seen[n.path] = append(nodes, n), true
				return true
			})
		}
	}
	return nodes
}

// visit calls add for the nodes that s selects from n. It descends only into added nodes.
func (s jsonStep) visit(n jsonNode, add func(jsonNode) bool) {
	selects := func(i, length int) bool {
		return s.isIndex && i >= position(s.first, length) && i <= position(s.last, length)
	}
	_, isArray := n.value.(types.JsonArray)
	// Other values count as an array of one element, except for [*].
	if (s.isRecursive || !isArray && s.key == "" && selects(0, 1)) && !add(n) {
		return
	}
	keys, values := members(n.value)
	for i, value := range values {
		var name string
		switch {
		case isArray && (s.isRecursive || selects(i, len(values))):
			name = "[" + strconv.Itoa(i) + "]"
		case isArray || s.isIndex || !s.isWildcard && keys[i] != s.key:
			continue
		case jsonNamePattern.MatchString(keys[i]):
			name = "." + keys[i]
		default:
			name = string(appendJSON([]byte("."), keys[i]))
		}
		if child := (jsonNode{n.path + name, value}); s.isRecursive {
			s.visit(child, add)
		} else {
			add(child)
		}
	}
}

// atPaths defines a function of the value at the paths from the argument first on. Several paths
// and wildcards give an array.
func atPaths(params string, first int, result shape, f func(*Call, Value) Value) definition {
	return definition{params, returns(result), func(c *Call) Value {
		document, isArray, size := c.document(0), len(c.args) > first+1, int64(0)
		var found types.JsonArray
		for i := first; i < max(len(c.args), first+1); i++ {
			path := c.path(i)
			isArray = isArray || hasWildcard(path)
			for _, n := range c.find(document, path) {
				if size += budget.Size(asDocument(n.value)); !c.reserve(size) {
					return nil
				}
				found = append(found, n.value)
			}
		}
		switch {
		case found == nil || c.name == "json_value" && len(found) > 1:
			return nil
		case isArray && c.name != "json_value":
			return f(c, found)
		}
		return f(c, found[0])
	}}
}

// wantsAll reports whether argument 1 is 'all' and not 'one'.
func (c *Call) wantsAll() bool {
	mode := strings.ToLower(c.bytes(1))
	if mode != "one" && mode != "all" {
		c.refuse("with this second argument", "use 'one' or 'all'")
	}
	return mode == "all"
}

func jsonContainsPath(c *Call) Value {
	document, all := c.document(0), c.wantsAll()
	for i := 2; i < len(c.args); i++ {
		if c.get(i) == nil {
			return nil
		}
		if found := c.find(document, c.path(i)) != nil; found != all {
			return found
		}
	}
	return all
}

func jsonSearch(c *Call) Value {
	document, all, seen := c.document(0), c.wantsAll(), map[string]bool{}
	var paths types.JsonArray
	for i := 4; i < max(len(c.args), 5); i++ {
		for _, n := range c.find(document, append(c.path(i), jsonStep{isRecursive: true, isWildcard: true})) {
			if text, ok := n.value.(string); ok && !seen[n.path] && c.isLike(text, c.bytes(2), cmp.Or(c.bytes(3), `\`)) {
				paths, seen[n.path] = append(paths, n.path), true
			}
		}
	}
	switch {
	case paths == nil:
		return nil
	case all && len(paths) > 1:
		return asDocument(paths)
	}
	return asDocument(paths[0])
}

// jsonChange is JSON_SET and its relatives. Each path has a value, except in JSON_REMOVE.
func jsonChange(c *Call) Value {
	document, stride := cloneJSON(c.document(0)), 2-int(truth(c.name == "json_remove"))
	if (len(c.args)-1)%stride != 0 {
		return c.fail(wrongParameterCount(c.name))
	}
	for i := 1; i < len(c.args); i += stride {
		if c.get(i) == nil {
			return nil
		}
		path := c.path(i)
		if hasWildcard(path) || path == nil && stride == 1 || c.name == "json_array_insert" && (path == nil || !path[len(path)-1].isIndex) {
			return c.refuse("with this path", "name one member or one element")
		}
		document = change(strings.TrimPrefix(c.name, "json_"), document, path, cloneJSON(c.member(i+stride-1)))
	}
	return asDocument(document)
}

// change applies an operation at a path of v, and returns the result. It overwrites v.
func change(operation string, v Value, path []jsonStep, value Value) Value {
	switch {
	case len(path) > 0:
	case operation == "set" || operation == "replace":
		return value
	case operation == "array_append":
		return append(asArray(v), value)
	default:
		return v
	}
	step, isLast := path[0], len(path) == 1
	adds, removes := isLast && (operation == "set" || operation == "insert"), isLast && operation == "remove"
	object, isObject := v.(types.JsonObject)
	_, isArray := v.(types.JsonArray)
	member, exists := object[step.key]
	array := asArray(v)
	switch i := position(step.first, len(array)); {
	case !step.isIndex && removes:
		delete(object, step.key)
	case !step.isIndex && exists:
		object[step.key] = change(operation, member, path[1:], value)
	case !step.isIndex && isObject && adds:
		object[step.key] = value
	case !step.isIndex:
	case isLast && isArray && operation == "array_insert", adds && (i < 0 || i >= len(array)):
		return slices.Insert(array, max(0, min(i, len(array))), value)
	case i < 0 || i >= len(array):
	case !isArray:
		return change(operation, v, path[1:], value)
	case removes:
		return slices.Delete(array, i, i+1)
	default:
		array[i] = change(operation, array[i], path[1:], value)
	}
	return v
}
