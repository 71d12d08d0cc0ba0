package respond

import (
	"context"

	"google.golang.org/grpc/encoding"
	encodingproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// MaxMessageBytes is the size above which gRPC refuses to send a response.
const MaxMessageBytes = 256 << 20

// encoded is a response with a part that is encoded already. Protobuf merges messages whose
// encodings are concatenated. So each response can have its own header before a part that many
// responses share.
type encoded struct {
	// Message has the type of the response. It is empty until the codec sets the header.
	proto.Message
	header *metasrvpb.ResponseHeader
	// shared is an encoded part of the response. Nobody may modify it.
	shared []byte
}

// Encoded returns a response that consists of a header and of an encoded part, which nobody may
// modify. empty is a new message of the response's type.
func Encoded(empty proto.Message, header *metasrvpb.ResponseHeader, shared []byte) proto.Message {
	return &encoded{Message: empty, header: header, shared: shared}
}

// GetHeader returns the header, so that the pipeline can fill it.
func (e *encoded) GetHeader() *metasrvpb.ResponseHeader { return e.header }

// Codec is gRPC's codec for protobuf. It sends encoded parts of responses without encoding them
// again.
type Codec struct {
	encoding.CodecV2
	// slots limits how many large heartbeats are decoded at the same time.
	slots *heartbeat.Slots
	// budget tracks large responses. It is nil if there are none.
	budget *Budget
}

// NewCodec returns the codec of a member.
func NewCodec(slots *heartbeat.Slots, budget *Budget) Codec {
	return Codec{CodecV2: encoding.GetCodecV2(encodingproto.Name), slots: slots, budget: budget}
}

// largeHeartbeatBytes is the size in bytes from which decoding a heartbeat needs a slot.
const largeHeartbeatBytes = 4 << 10

// Marshal implements encoding.CodecV2.
func (c Codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *encoded:
		SetHeader(m.Message, m.header)
		return marshalWith(m.Message, mem.SliceBuffer(m.shared))
	case *metasrvpb.WatchResponse:
		if b, ok := encodeWatch(m); ok {
			return b, nil
		}
	case *metasrvpb.RangeResponse:
		if b, ok := encodeRange(m); ok {
			return b, nil
		}
		return c.marshal(m)
	case proto.Message:
		return c.marshal(m)
	}
	return c.CodecV2.Marshal(v)
}

// marshal encodes a message that may have an encoded part. Routes and the entries of lists are
// encoded already, and stored as unknown fields.
func (c Codec) marshal(m proto.Message) (mem.BufferSlice, error) {
	if done := m.ProtoReflect().GetUnknown(); len(done) > MaxCopiedBytes {
		m.ProtoReflect().SetUnknown(nil)
		defer m.ProtoReflect().SetUnknown(done)
		return marshalWith(m, c.budget.buffer(done))
	}
	return c.CodecV2.Marshal(m)
}

// Unmarshal implements encoding.CodecV2.
func (c Codec) Unmarshal(data mem.BufferSlice, v any) error {
	if _, beat := v.(*metasrvpb.HeartbeatRequest); beat && data.Len() >= largeHeartbeatBytes {
		// The wait is short, because holders of a slot only compute.
		if err := c.slots.Acquire(context.Background()); err != nil {
			return err
		}
		defer c.slots.Release()
		if data.Len() > admit.MaxUncheckedBytes {
			data.Ref() // gRPC frees its own reference
			defer func() { data.Free() }()
			if _, err := admit.DecodeCost(&data, v); err != nil {
				return err
			}
		}
	}
	return c.CodecV2.Unmarshal(data, v)
}

// MaxCopiedBytes is the largest encoded part, in bytes, that is copied into the message. A larger
// part gets a buffer of its own.
const MaxCopiedBytes = 4 << 10

// marshalWith returns the encoding of m, followed by the encoded part rest.
func marshalWith(m proto.Message, rest mem.Buffer) (mem.BufferSlice, error) {
	head, err := proto.Marshal(m)
	if err != nil {
		rest.Free()
		return nil, err
	}
	return mem.BufferSlice{mem.SliceBuffer(head), rest}, nil
}

// SetHeader sets the header of a message, if its type has one.
func SetHeader(m proto.Message, h *metasrvpb.ResponseHeader) {
	r := m.ProtoReflect()
	if fd := r.Descriptor().Fields().ByName("header"); fd != nil {
		r.Set(fd, protoreflect.ValueOfMessage(h.ProtoReflect()))
	}
}
