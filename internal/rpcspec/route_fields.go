package rpcspec

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Placeholder matches a field in Route.Path. Its group is the path of the field.
var Placeholder = regexp.MustCompile(`\{([^}=]+)[^}]*}`)

// RouteFields describes how the callers of a route name the fields of its request.
type RouteFields struct {
	// Bound has the fields that the route sets, and their parents.
	Bound []protoreflect.FieldDescriptor
	// Action is the message that the route selects in a oneof, such as drain_node, or nil. Callers
	// may name its fields as if they were fields of the request.
	Action protoreflect.FieldDescriptor
	// AuditReason is true if the route takes a "reason" that is only for the audit log.
	AuditReason bool

	request protoreflect.MessageDescriptor
}

// Fields returns the RouteFields of r, whose RPC has the given request and audit policy.
func (r Route) Fields(request protoreflect.MessageDescriptor, audit metasrvpb.MethodSpec_Audit) RouteFields {
	f := RouteFields{request: request}
	if f.Bound, _ = FieldPath(request, r.ConstField); len(f.Bound) > 0 && f.Bound[0].Message() != nil {
		f.Action = f.Bound[0]
	}
	for _, match := range Placeholder.FindAllStringSubmatch(r.Path, -1) {
		path, _ := FieldPath(request, match[1]) // "make proto" refuses an unknown field
		if len(path) > 1 {
			f.Action = path[0]
		}
		f.Bound = append(f.Bound, path...)
	}
	_, err := f.Resolve("reason")
	f.AuditReason = err != nil && audit == metasrvpb.MethodSpec_AUDIT_ALWAYS
	return f
}

// HTTPName returns the name of a field in the body and the query. Each action calls its reason
// "reason", as metactl does.
func HTTPName(field protoreflect.FieldDescriptor) string {
	if field.FullName() == "metasrv.v1.ReviewDecisionRequest.review" {
		return "reason"
	}
	return field.JSONName()
}

// Resolve is like FieldPath, but also accepts HTTP names and the fields of the action.
func (f RouteFields) Resolve(name string) ([]protoreflect.FieldDescriptor, error) {
	if f.Action != nil {
		if path, err := FieldPath(f.Action.Message(), name); err == nil {
			return slices.Insert(path, 0, f.Action), nil
		}
	}
	if path, err := FieldPath(f.request, name); err == nil || strings.Contains(name, ".") {
		return path, err
	}
	for _, field := range f.Open() {
		if HTTPName(field) == name {
			return []protoreflect.FieldDescriptor{field}, nil
		}
	}
	return nil, fmt.Errorf("is unknown; %s", f)
}

// Excludes reports whether the route sets another field in the oneof of field.
func (f RouteFields) Excludes(field protoreflect.FieldDescriptor) bool {
	return slices.ContainsFunc(f.Bound, func(b protoreflect.FieldDescriptor) bool {
		return b != field && b.ContainingOneof() != nil && b.ContainingOneof() == field.ContainingOneof()
	})
}

// Open returns the fields of the request and of the action that the route leaves to the caller.
func (f RouteFields) Open() []protoreflect.FieldDescriptor {
	fields := FieldsOf(f.request)
	if f.Action != nil {
		own := f.Action.Message()
		fields = slices.DeleteFunc(fields, func(field protoreflect.FieldDescriptor) bool { return own.Fields().ByName(field.Name()) != nil })
		for _, field := range FieldsOf(own) {
			if field.Name() != "since_ms" { // the metasrv leader sets the start of an action
				fields = append(fields, field)
			}
		}
	}
	return slices.DeleteFunc(fields, func(field protoreflect.FieldDescriptor) bool {
		return slices.Contains(f.Bound, field) || f.Excludes(field)
	})
}

// String lists the open fields, for an error message.
func (f RouteFields) String() string {
	text := "on this route, " + describeFields(f.request, f.Open())
	if f.AuditReason {
		text += ", reason"
	}
	return text
}

// FieldsOf returns the fields of m.
func FieldsOf(m protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	fields := make([]protoreflect.FieldDescriptor, m.Fields().Len())
	for i := range fields {
		fields[i] = m.Fields().Get(i)
	}
	return fields
}

func describeFields(m protoreflect.MessageDescriptor, fields []protoreflect.FieldDescriptor) string {
	names := make([]string, len(fields))
	for i, field := range fields {
		names[i] = HTTPName(field)
	}
	return fmt.Sprintf("%s has the fields %s", m.Name(), strings.Join(names, ", "))
}
