package state

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
)

// EncodedByHand is a message with a hand-written encoder, which is faster than the protobuf library
// and produces the same bytes. Encode uses it automatically.
type EncodedByHand interface {
	proto.Message
	// WireSize returns the encoded size. It returns false if the message has unknown fields, which
	// only the protobuf library can encode.
	WireSize() (size int, ok bool)
	// AppendWire appends the encoding to b. The caller must have called WireSize since the last
	// change of the message.
	AppendWire(b []byte) []byte
}

// CodedByHand is a message with both a hand-written encoder and a hand-written decoder.
type CodedByHand interface {
	EncodedByHand
	// DecodeWire sets all fields of the message from b. The message may alias b, and reuses its
	// existing slices. If b isn't in the form that AppendWire produces, DecodeWire returns false
	// and may leave the message partly filled.
	DecodeWire(b []byte) bool
	// LeftToProtobuf returns the nested messages whose encoding is delegated to the protobuf
	// library.
	LeftToProtobuf() []proto.Message
}

// asHandCoded returns m as a CodedByHand, with its encoded size. It returns nil if m needs the
// protobuf library.
func asHandCoded(m proto.Message) (CodedByHand, int) {
	if c, ok := m.(CodedByHand); ok {
		if size, ok := c.WireSize(); ok {
			return c, size
		}
	}
	return nil, 0
}

// Encode returns the deterministic protobuf encoding of m. It panics on invalid UTF-8, which
// request validation has already rejected.
func Encode(m proto.Message) []byte {
	if e, ok := m.(EncodedByHand); ok {
		if size, ok := e.WireSize(); ok {
			return e.AppendWire(make([]byte, 0, size))
		}
	}
	return wire.AppendProto(make([]byte, 0, proto.Size(m)), m)
}

// Decode decodes the record or command in b into m. It rejects unknown fields, because ignoring
// them could make this member diverge from newer members. m may alias b, so copy any part of m that
// must outlive b.
func Decode(b []byte, m proto.Message) error {
	proto.Reset(m)
	if len(b) == 0 || tryFastDecode(b, m) {
		return nil
	}
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, m); err != nil {
		return decodeError(m, err)
	}
	// Fast path: if m re-encodes to the size of b, no unknown fields were discarded. This is
	// cheaper than searching every nested message for them.
	if proto.Size(m) == len(b) {
		return nil
	}
	if err := proto.Unmarshal(b, m); err != nil {
		return decodeError(m, err)
	}
	if err := CheckNoUnknownFields(m); err != nil {
		return decodeError(m, err)
	}
	return nil
}

// DecodeReusingSlices is like Decode, but reuses and overwrites m's existing slices.
func DecodeReusingSlices(b []byte, m CodedByHand) error {
	if len(b) > 0 && m.DecodeWire(b) {
		return nil
	}
	return Decode(b, m)
}

// tryFastDecode decodes b into m with a hand-written decoder, if possible. If it returns false, m
// may be partly filled.
func tryFastDecode(b []byte, m proto.Message) bool {
	switch m := m.(type) {
	case *storagepb.Entry:
		return decodeEntry(b, m)
	case CodedByHand:
		return m.DecodeWire(b)
	}
	return false
}

func decodeError(m proto.Message, err error) error {
	return fmt.Errorf("decode %s: %w", m.ProtoReflect().Descriptor().FullName(), err)
}

// CheckNoUnknownFields returns an error if m or a nested message has unknown fields, which Decode
// would reject.
func CheckNoUnknownFields(m proto.Message) error {
	c, _ := asHandCoded(m)
	return checkKnownFields(m, c)
}

// checkKnownFields implements CheckNoUnknownFields. c is the result of asHandCoded(m).
func checkKnownFields(m proto.Message, c CodedByHand) error {
	if c == nil {
		return checkKnownFieldsByReflection(m)
	}
	for _, part := range c.LeftToProtobuf() {
		if err := checkKnownFieldsByReflection(part); err != nil {
			return err
		}
	}
	return nil
}

func checkKnownFieldsByReflection(m proto.Message) error {
	if name := findUnknownFields(m.ProtoReflect()); name != "" {
		return fmt.Errorf("%s has fields that this version of metasrv does not know", name)
	}
	return nil
}

// findUnknownFields returns the type name of the first message with unknown fields, searching m
// recursively. It returns "" if there is none.
func findUnknownFields(m protoreflect.Message) string {
	if len(m.GetUnknown()) > 0 {
		return string(m.Descriptor().FullName())
	}
	for _, fd := range messageFields(m.Descriptor()) {
		if name := findUnknownFieldsIn(m, fd); name != "" {
			return name
		}
	}
	return ""
}

func findUnknownFieldsIn(m protoreflect.Message, fd protoreflect.FieldDescriptor) (found string) {
	if !m.Has(fd) {
		return ""
	}
	switch v := m.Get(fd); {
	case fd.IsMap():
		v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
			found = findUnknownFields(v.Message())
			return found == ""
		})
	case fd.IsList():
		for i := 0; i < v.List().Len() && found == ""; i++ {
			found = findUnknownFields(v.List().Get(i).Message())
		}
	default:
		found = findUnknownFields(v.Message())
	}
	return found
}

// messageFieldCache caches the message-typed fields of each message descriptor. Finding them would
// otherwise dominate the check for unknown fields.
var messageFieldCache sync.Map

func messageFields(d protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	if found, ok := messageFieldCache.Load(d); ok {
		return found.([]protoreflect.FieldDescriptor)
	}
	var list []protoreflect.FieldDescriptor
	for i := range d.Fields().Len() {
		fd := d.Fields().Get(i)
		if fd.IsMap() && fd.MapValue().Message() != nil || !fd.IsMap() && fd.Message() != nil {
			list = append(list, fd)
		}
	}
	messageFieldCache.Store(d, list)
	return list
}
