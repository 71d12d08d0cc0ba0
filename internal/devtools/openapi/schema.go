package main

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv/internal/rpcspec"
)

// schema is the JSON Schema of a value in the JSON mapping of protobuf.
type schema struct {
	Ref         string   `json:"$ref,omitempty"`
	Type        string   `json:"type,omitempty"`
	Format      string   `json:"format,omitempty"`
	Description string   `json:"description,omitempty"`
	Enum        []string `json:"enum,omitempty"`
	Items       *schema  `json:"items,omitempty"`
	Values      *schema  `json:"additionalProperties,omitempty"`
	Properties  schemas  `json:"properties,omitempty"`
}

// schemas holds schemas by name. Its methods add the messages and enums that they refer to.
type schemas map[string]schema

const errorSchema = "APIError"

func newSchemas() schemas {
	return schemas{errorSchema: {Type: "object", Properties: schemas{
		"code":     {Type: "integer", Description: "The gRPC status code."},
		"reason":   {Type: "string", Description: "A stable name for programs, such as TABLE_NOT_FOUND."},
		"message":  {Type: "string"},
		"field":    {Type: "string", Description: "The invalid field of the request, if there is one."},
		"revision": {Type: "string", Format: "uint64", Description: "The revision from which a failed watch can continue."},
	}}}
}

func ref(name string) schema { return schema{Ref: "#/components/schemas/" + name} }

func nameOf(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), "metasrv.v1.")
}

func commentOf(d protoreflect.Descriptor) string {
	return oneLine(d.ParentFile().SourceLocations().ByDescriptor(d).LeadingComments)
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func (all schemas) message(m protoreflect.MessageDescriptor) schema {
	if _, known := all[nameOf(m)]; !known {
		properties := schemas{}
		all[nameOf(m)] = schema{Type: "object", Description: commentOf(m), Properties: properties}
		for i := range m.Fields().Len() {
			field := m.Fields().Get(i)
			s := all.field(field)
			s.Description = commentOf(field)
			properties[field.JSONName()] = s
		}
	}
	return ref(nameOf(m))
}

// object returns the schema of a body with the given fields.
func (all schemas) object(fields []protoreflect.FieldDescriptor) schema {
	properties := schemas{}
	for _, field := range fields {
		s := all.field(field)
		s.Description = commentOf(field)
		properties[rpcspec.HTTPName(field)] = s
	}
	return schema{Type: "object", Properties: properties}
}

func (all schemas) enum(e protoreflect.EnumDescriptor) schema {
	s := schema{Type: "string", Description: commentOf(e)}
	for i := range e.Values().Len() {
		value := e.Values().Get(i)
		s.Enum = append(s.Enum, string(value.Name()))
		if comment := commentOf(value); comment != "" {
			s.Description += fmt.Sprintf("\n- %s: %s", value.Name(), comment)
		}
	}
	all[nameOf(e)] = s
	return ref(nameOf(e))
}

func (all schemas) field(f protoreflect.FieldDescriptor) schema {
	if f.IsMap() {
		return schema{Type: "object", Values: new(all.field(f.MapValue()))}
	}
	var s schema
	switch kind := f.Kind(); kind {
	case protoreflect.MessageKind:
		s = all.message(f.Message())
	case protoreflect.EnumKind:
		s = all.enum(f.Enum())
	case protoreflect.BoolKind:
		s.Type = "boolean"
	case protoreflect.StringKind:
		s.Type = "string"
	case protoreflect.BytesKind:
		s.Type, s.Format = "string", "byte"
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		s.Type, s.Format = "number", kind.String()
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		s.Type, s.Format = "string", "uint64"
	case protoreflect.Int64Kind, protoreflect.Sint64Kind, protoreflect.Sfixed64Kind:
		s.Type, s.Format = "string", "int64"
	default:
		s.Type, s.Format = "integer", "int64"
	}
	return listOf(f, s)
}

// listOf returns an array of item if f is repeated, or else item.
func listOf(f protoreflect.FieldDescriptor, item schema) schema {
	if f.IsList() {
		return schema{Type: "array", Items: &item}
	}
	return item
}
