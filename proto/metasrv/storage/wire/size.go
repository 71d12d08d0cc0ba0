package wire

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// SizeVarint returns the number of bytes that AppendVarint appends.
func SizeVarint(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(v)
}

// SizeBytes returns the number of bytes that AppendBytes appends.
func SizeBytes(v []byte) int {
	if len(v) == 0 {
		return 0
	}
	return SizeMessage(len(v))
}

// SizeBool returns the number of bytes that AppendBool appends.
func SizeBool(v bool) int {
	if v {
		return 2
	}
	return 0
}

// SizeMessage returns the size of a message field, given the size of the message.
func SizeMessage(size int) int { return 1 + protowire.SizeBytes(size) }

// Sizer accumulates the encoded size of a message with nested messages.
type Sizer struct {
	n int
	// needsProtobuf is true if the message must fall back to the protobuf library's encoder.
	needsProtobuf bool
}

// Size returns the accumulated size, and whether the hand-written encoder can handle the message.
func (s *Sizer) Size() (n int, ok bool) { return s.n, !s.needsProtobuf }

// Add adds n bytes to the size.
func (s *Sizer) Add(n int) { s.n += n }

// Varint adds the size of a varint field.
func (s *Sizer) Varint(v uint64) { s.n += SizeVarint(v) }

// CheckNonNil returns nonNil. If it is false, CheckNonNil forces a fallback to the protobuf
// library, because hand-written encoders don't support nil messages. Call it before reading a
// message's fields.
func (s *Sizer) CheckNonNil(nonNil bool) bool {
	s.needsProtobuf = s.needsProtobuf || !nonNil
	return nonNil
}

// CheckUnknownFields takes a message's unknown fields. If there are any, it forces a fallback to
// the protobuf library.
func (s *Sizer) CheckUnknownFields(fields []byte) {
	s.needsProtobuf = s.needsProtobuf || len(fields) > 0
}

// Message adds the number of bytes that AppendMessage appends for m.
func (s *Sizer) Message(m proto.Message) {
	if m.ProtoReflect().IsValid() {
		s.n += SizeMessage(proto.Size(m))
	}
}

// AddNested adds the size of a nested message that was measured with another Sizer.
func (s *Sizer) AddNested(part Sizer) {
	s.n += SizeMessage(part.n)
	s.needsProtobuf = s.needsProtobuf || part.needsProtobuf
}
