package rpcspec

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Route is a route of the HTTP API. MethodSpec.http documents its syntax.
type Route struct {
	// Verb is the HTTP method. Path is a template such as /v1/nodes/{node_id}.
	Verb, Path string
	// ConstField, if not empty, names a field that the route sets to ConstValue.
	ConstField, ConstValue string
}

// RoutesOf returns the HTTP routes that an RPC's option declares.
func RoutesOf(o *metasrvpb.MethodSpec) []Route {
	routes := make([]Route, len(o.GetHttp()))
	for i, text := range o.GetHttp() {
		r := &routes[i]
		r.Verb, text, _ = strings.Cut(text, " ")
		r.Path, text, _ = strings.Cut(text, "?")
		r.ConstField, r.ConstValue, _ = strings.Cut(text, "=")
	}
	return routes
}

// FieldPath resolves a path such as header.read_level in m. It accepts JSON names too.
func FieldPath(m protoreflect.MessageDescriptor, path string) (fields []protoreflect.FieldDescriptor, _ error) {
	for name := range strings.SplitSeq(path, ".") {
		if len(fields) > 0 {
			parent := fields[len(fields)-1]
			if m = parent.Message(); m == nil || parent.Cardinality() == protoreflect.Repeated {
				return nil, fmt.Errorf("%s has no field %q", parent.Name(), name)
			}
		}
		field := m.Fields().ByTextName(name)
		if field == nil {
			field = m.Fields().ByJSONName(name)
		}
		if field == nil {
			return nil, fmt.Errorf("is unknown; %s", describeFields(m, FieldsOf(m)))
		}
		fields = append(fields, field)
	}
	return fields, nil
}
