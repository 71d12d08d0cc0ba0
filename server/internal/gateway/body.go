package gateway

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
)

// position matches the line and the column in an error of protojson.
var position = regexp.MustCompile(`\(line \d+:\d+\): `)

// decodeBody decodes a body in the JSON mapping of protobuf, or in the short form of its route.
func decodeBody(body []byte, fields rpcspec.RouteFields, request proto.Message, reason *auditReason) error {
	err := protojson.Unmarshal(body, request)
	rewritten := false
	if err != nil && !json.Valid(body) { // protojson may have stopped at a short form before
		err = json.Unmarshal(body, new(json.RawMessage))
	} else if err != nil || fields.Action != nil {
		if body, rewritten = expandBody(body, fields, reason); rewritten {
			err = protojson.Unmarshal(body, request)
		}
	}
	if err == nil {
		return nil
	}
	cause := strings.TrimSpace(strings.TrimPrefix(err.Error(), "proto:"))
	if rewritten {
		cause = position.ReplaceAllString(cause, "")
	}
	return metasrv.InvalidArgument("", "the body must be JSON, with bytes in base64: %.300s; %s", cause, fields)
}

// expandBody rewrites a short body such as {"reason": "x"} to {"pause": {"reason": "x"}}, and
// reports whether the body has a short form. The body must be valid JSON. protojson finds the
// other mistakes in the result.
func expandBody(body []byte, fields rpcspec.RouteFields, reason *auditReason) (_ []byte, isShort bool) {
	decoder := json.NewDecoder(bytes.NewReader(body))
	if first, _ := decoder.Token(); first != json.Delim('{') {
		return nil, false
	}
	var ofRequest, ofAction []string
	for decoder.More() {
		var value json.RawMessage
		key, _ := decoder.Token() // the JSON is valid
		_ = decoder.Decode(&value)
		name := fmt.Sprint(key)
		var text string
		if name == "reason" && fields.AuditReason && json.Unmarshal(value, &text) == nil {
			reason.values, isShort = append(reason.values, text), true
			continue
		}
		path, err := fields.Resolve(name)
		if err != nil || strings.Contains(name, ".") {
			return fmt.Appendf(nil, "{%q:null}", name), isShort
		}
		field := path[len(path)-1]
		expanded := expandJSON(field, value)
		entry := fmt.Sprintf("%q:%s", field.JSONName(), expanded)
		if len(path) > 1 {
			ofAction = append(ofAction, entry)
		} else {
			ofRequest = append(ofRequest, entry)
		}
		isShort = isShort || len(path) > 1 || name != field.JSONName() || !bytes.Equal(expanded, value)
	}
	if len(ofAction) > 0 {
		ofRequest = append(ofRequest, fmt.Sprintf("%q:{%s}", fields.Action.JSONName(), strings.Join(ofAction, ",")))
	}
	return fmt.Appendf(nil, "{%s}", strings.Join(ofRequest, ",")), isShort
}

// expandJSON applies expandValue to a JSON string, or to the strings in a list.
func expandJSON(field protoreflect.FieldDescriptor, value json.RawMessage) json.RawMessage {
	if field.Enum() == nil && !isRegionID(field) {
		return value
	}
	return jsonString.ReplaceAllFunc(value, func(quoted []byte) []byte {
		return []byte(`"` + expandValue(field, string(quoted[1:len(quoted)-1])) + `"`)
	})
}

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
