package wire

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Number is a protobuf field number.
type Number = protowire.Number

// The Append functions omit zero values, as proto3 does for fields without presence.

// AppendVarint appends a varint field.
func AppendVarint(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	b = append(b, byte(field<<3)|byte(protowire.VarintType))
	for ; v >= 0x80; v >>= 7 {
		b = append(b, byte(v)|0x80)
	}
	return append(b, byte(v))
}

// AppendBytes appends a field of bytes.
func AppendBytes(b []byte, field protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), v)
}

// AppendBool appends a bool field.
func AppendBool(b []byte, field protowire.Number, v bool) []byte {
	if !v {
		return b
	}
	return append(protowire.AppendTag(b, field, protowire.VarintType), 1)
}

// AppendMessageHeader appends the tag and length of a message field. The caller appends the message
// itself.
func AppendMessageHeader(b []byte, field protowire.Number, size int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(size))
}

// AppendMessage appends a message field, encoded by protobuf. It appends nothing if m is nil.
func AppendMessage(b []byte, field protowire.Number, m proto.Message) []byte {
	if !m.ProtoReflect().IsValid() {
		return b
	}
	return AppendProto(AppendMessageHeader(b, field, proto.Size(m)), m)
}

// AppendProto appends the deterministic protobuf encoding of m. It uses the cached size, so the
// caller must have called proto.Size since m last changed. It panics on invalid UTF-8, which
// request validation has already rejected.
func AppendProto(b []byte, m proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true, UseCachedSize: true}.MarshalAppend(b, m)
	if err != nil {
		panic(fmt.Errorf("encode %s: %w", m.ProtoReflect().Descriptor().FullName(), err))
	}
	return b
}
