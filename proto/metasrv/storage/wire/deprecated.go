package wire

import (
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// AppendText appends a string field.
//
// Deprecated: Use AppendBytes.
func AppendText(b []byte, field protowire.Number, v string) []byte {
	if v == "" {
		return b
	}
	return append(AppendMessageHeader(b, field, len(v)), v...)
}

// Text reads a string field.
//
// Deprecated: Use Bytes.
func (r *Reader) Text(field protowire.Number) string {
	v := r.Bytes(field)
	r.invalid = r.invalid || !utf8.Valid(v) // protobuf refuses it
	return string(v)
}

// Texts reads a repeated string field.
//
// Deprecated: Use Count and Bytes.
func (r *Reader) Texts(field protowire.Number) []string {
	n := r.Count(field)
	if n == 0 {
		return nil
	}
	list := make([]string, n)
	for i := range list {
		list[i] = r.Text(field)
	}
	return list
}

// AppendBy appends a message field with a custom encoder.
//
// Deprecated: Use AppendMessage.
func AppendBy[M any, P interface {
	*M
	proto.Message
}](b []byte, field protowire.Number, m P, size func(P) (int, bool), write func([]byte, P) []byte) []byte {
	if m == nil {
		return b
	}
	if n, ok := size(m); ok {
		return write(AppendMessageHeader(b, field, n), m)
	}
	return AppendMessage(b, field, m)
}

// MessageBy reads a message field with a custom decoder.
//
// Deprecated: Use Message.
func MessageBy[M any, P interface {
	*M
	proto.Message
}](r *Reader, field protowire.Number, decode func([]byte, P) bool) P {
	b := r.Bytes(field)
	if b == nil {
		return nil
	}
	m := P(new(M))
	if decode(b, m) {
		return m
	}
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, m); err != nil || proto.Size(m) != len(b) {
		r.invalid = true
	}
	return m
}

// SizeBy adds the size of a message field with a custom encoder.
//
// Deprecated: Use Sizer.Message.
func SizeBy[M any, P interface {
	*M
	proto.Message
}](s *Sizer, m P, size func(P) (int, bool)) {
	if m == nil {
		return
	}
	if n, ok := size(m); ok {
		s.n += SizeMessage(n)
		return
	}
	s.Message(m)
}

// AppendHead is the former name of AppendMessageHeader.
//
// Deprecated: Use AppendMessageHeader.
func AppendHead(b []byte, field protowire.Number, size int) []byte {
	return AppendMessageHeader(b, field, size)
}

// Look is the former name of CheckNonNil.
//
// Deprecated: Use CheckNonNil.
func (s *Sizer) Look(nonNil bool) bool { return s.CheckNonNil(nonNil) }

// Unknown is the former name of CheckUnknownFields.
//
// Deprecated: Use CheckUnknownFields.
func (s *Sizer) Unknown(fields []byte) { s.CheckUnknownFields(fields) }

// Part is the former name of AddNested.
//
// Deprecated: Use AddNested.
func (s *Sizer) Part(part Sizer) { s.AddNested(part) }

// Take is the former name of Alloc.
//
// Deprecated: Use Alloc.
func (s *Slab[T]) Take(used []*T, n, lists int) []*T { return s.Alloc(used, n, lists) }
