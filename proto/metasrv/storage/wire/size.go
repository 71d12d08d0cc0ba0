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

// Sizer computes the size of a message that has messages in it.
type Sizer struct {
	n int
	// needsProtobuf says that protobuf must encode the message.
	needsProtobuf bool
}

// Size returns the size, and whether the message can be encoded by hand.
func (s *Sizer) Size() (n int, ok bool) { return s.n, !s.needsProtobuf }

// Add adds a number of bytes.
func (s *Sizer) Add(n int) { s.n += n }

// Varint adds the size of a varint field.
func (s *Sizer) Varint(v uint64) { s.n += SizeVarint(v) }

// Look must be called for each nested message, with false for a nil list element, which can't be
// encoded by hand. It returns its argument. If that is true, call Unknown for the message.
func (s *Sizer) Look(nonNil bool) bool {
	s.needsProtobuf = s.needsProtobuf || !nonNil
	return nonNil
}

// Unknown records the unknown fields of a message. A message with unknown fields can't be encoded
// by hand.
func (s *Sizer) Unknown(fields []byte) { s.needsProtobuf = s.needsProtobuf || len(fields) > 0 }

// Message adds the size of a field for AppendMessage.
func (s *Sizer) Message(m proto.Message) {
	if m.ProtoReflect().IsValid() {
		s.n += SizeMessage(proto.Size(m))
	}
}

// Part adds the size of a message field whose message has a Sizer of its own.
func (s *Sizer) Part(part Sizer) {
	s.n += SizeMessage(part.n)
	s.needsProtobuf = s.needsProtobuf || part.needsProtobuf
}
