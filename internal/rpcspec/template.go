package rpcspec

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// AuditTemplate is a parsed MethodSpec.audit_object: a format string that describes a request's
// target in the audit log.
type AuditTemplate []AuditTemplatePart

// AuditTemplatePart is one element of an AuditTemplate. If only Text is set, it is a literal. If
// only Field is set, it expands to the value of that request field. If both are set, Text is
// emitted only if the request has the field.
type AuditTemplatePart struct {
	Text  string
	Field protoreflect.FieldDescriptor
}

// parseTemplate parses text, whose {field} and {field?text} placeholders refer to fields of
// request.
func parseTemplate(text string, request protoreflect.MessageDescriptor) (AuditTemplate, error) {
	var t AuditTemplate
	for {
		literal, rest, found := strings.Cut(text, "{")
		if literal != "" {
			t = append(t, AuditTemplatePart{Text: literal})
		}
		if !found {
			return t, nil
		}
		placeholder, rest, closed := strings.Cut(rest, "}")
		name, ifSet, conditional := strings.Cut(placeholder, "?")
		field := request.Fields().ByName(protoreflect.Name(name))
		switch {
		case !closed || conditional && ifSet == "":
			return nil, fmt.Errorf("audit_object: the placeholder %q is incomplete", placeholder)
		case field == nil:
			return nil, fmt.Errorf("audit_object: %s has no field %q", request.Name(), name)
		case !conditional && !field.IsList() && field.Message() != nil && field.Message().Name() != "TableName":
			// Reject whole messages, because a field added to them later could leak a secret into
			// the audit log.
			return nil, fmt.Errorf("audit_object: the field %q is a message or a map", name)
		}
		t, text = append(t, AuditTemplatePart{Text: ifSet, Field: field}), rest
	}
}
