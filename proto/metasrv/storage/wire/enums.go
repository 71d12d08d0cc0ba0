package wire

import "google.golang.org/protobuf/encoding/protowire"

// SizeEnums returns the size of a packed repeated enum field.
func SizeEnums[E ~int32](list []E) int {
	if len(list) == 0 {
		return 0
	}
	return SizeMessage(packedSize(list))
}

func packedSize[E ~int32](list []E) (size int) {
	for _, e := range list {
		size += protowire.SizeVarint(uint64(e))
	}
	return size
}

// AppendEnums appends a packed repeated enum field, unless it is empty.
func AppendEnums[E ~int32](b []byte, field protowire.Number, list []E) []byte {
	if len(list) > 0 {
		b = AppendMessageHeader(b, field, packedSize(list))
	}
	for _, e := range list {
		b = protowire.AppendVarint(b, uint64(e))
	}
	return b
}

// Enums reads a packed repeated enum field. It returns nil if the field is absent.
func Enums[E ~int32](r *Reader, field protowire.Number) (list []E) {
	for b := r.Bytes(field); len(b) > 0; {
		v, n := protowire.ConsumeVarint(b)
		if n < 0 {
			r.invalid = true
			return nil
		}
		list, b = append(list, E(v)), b[n:]
	}
	return list
}
