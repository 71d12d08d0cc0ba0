package wire

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Reader decodes a protobuf message whose fields the caller requests in ascending order. A
// requested field counts as absent unless it is next in the input. Done reports whether any input
// was unexpected.
type Reader struct {
	b       []byte
	invalid bool
}

// Read returns a Reader for the encoded message b.
func Read(b []byte) Reader { return Reader{b: b} }

func (r *Reader) consumeTag(field protowire.Number, kind protowire.Type) bool {
	if r.invalid || len(r.b) == 0 || r.b[0] != byte(field<<3)|byte(kind) {
		return false
	}
	r.b = r.b[1:]
	return true
}

// Varint reads the given varint field. It returns 0 if the field is absent.
func (r *Reader) Varint(field protowire.Number) uint64 {
	if !r.consumeTag(field, protowire.VarintType) {
		return 0
	}
	v, n := protowire.ConsumeVarint(r.b)
	if n < 0 || v == 0 { // an explicit zero is not canonical
		r.invalid = true
		return 0
	}
	r.b = r.b[n:]
	return v
}

// Bool reads the given bool field. It returns false if the field is absent.
func (r *Reader) Bool(field protowire.Number) bool {
	v := r.Varint(field)
	r.invalid = r.invalid || v > 1
	return v == 1
}

// Bytes reads the given length-delimited field. It returns nil if the field is absent. The result
// aliases the input.
func (r *Reader) Bytes(field protowire.Number) []byte {
	if !r.consumeTag(field, protowire.BytesType) {
		return nil
	}
	v, n := protowire.ConsumeBytes(r.b)
	if n < 0 {
		r.invalid = true
		return nil
	}
	r.b = r.b[n:]
	return v[:len(v):len(v)]
}

// Count returns the number of elements of the given repeated field, without consuming them. The
// field must be next in the input.
func (r *Reader) Count(field protowire.Number) int {
	ahead, n := *r, 0
	for ahead.consumeTag(field, protowire.BytesType) {
		_, size := protowire.ConsumeBytes(ahead.b)
		if size < 0 {
			r.invalid = true
			return 0
		}
		ahead.b = ahead.b[size:]
		n++
	}
	return n
}

// Done reports whether the whole message was read, without an unexpected field.
func (r *Reader) Done() bool { return !r.invalid && len(r.b) == 0 }

// Message decodes the given message field with the protobuf library. It returns nil if the field is
// absent. The last argument is used only for type inference.
func Message[M any, P interface {
	*M
	proto.Message
}](r *Reader, field protowire.Number, _ P) P {
	b := r.Bytes(field)
	if b == nil {
		return nil
	}
	m := P(new(M))
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, m); err != nil || proto.Size(m) != len(b) {
		r.invalid = true
	}
	return m
}

// Slab allocates messages in batches, to reduce the number of allocations.
type Slab[T any] struct {
	free     []T
	pointers []*T
}

// maxSlabSize limits how many messages are allocated in advance.
const maxSlabSize = 256

// Alloc returns n messages. It reuses the messages in the given slice if there are enough.
// Otherwise it allocates from the slab, which it sizes for the given number of lists of length n.
// The messages are not zeroed, so the caller must set every field.
func (s *Slab[T]) Alloc(used []*T, n, lists int) []*T {
	if n <= cap(used) && !slices.Contains(used[:n], nil) {
		return used[:n]
	}
	if len(s.free) < n {
		capacity := max(n, min(n*lists, maxSlabSize))
		s.free, s.pointers = make([]T, capacity), make([]*T, capacity)
	}
	list := s.pointers[:n:n]
	for i := range list {
		list[i] = &s.free[i]
	}
	s.free, s.pointers = s.free[n:], s.pointers[n:]
	return list
}
