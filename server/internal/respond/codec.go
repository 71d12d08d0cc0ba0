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

// preEncodedResponse is a response made of its own header and a pre-encoded body, which many
// responses can share. This works because protobuf merges concatenated encodings.
type preEncodedResponse struct {
	// Message is an empty message of the response type. The codec sets its header before
	// marshaling.
	proto.Message
	header *metasrvpb.ResponseHeader
	// shared is the pre-encoded body. It must not be modified.
	shared []byte
}

// NewPreEncoded returns a response made of header and a pre-encoded body, which must not be
// modified. emptyMsg must be a new message of the response type.
func NewPreEncoded(emptyMsg proto.Message, header *metasrvpb.ResponseHeader, body []byte) proto.Message {
	return &preEncodedResponse{Message: emptyMsg, header: header, shared: body}
}

// GetHeader returns the header, so that the pipeline can fill it.
func (e *preEncodedResponse) GetHeader() *metasrvpb.ResponseHeader { return e.header }

// Codec wraps gRPC's protobuf codec to send pre-encoded response data without encoding it again.
type Codec struct {
	encoding.CodecV2
	// slots limits how many large heartbeats are decoded at the same time.
	slots *heartbeat.Slots
	// budget is notified when gRPC has sent a response buffer. It may be nil.
	budget *MemoryBudget
}

// NewCodec returns the codec for the gRPC server.
func NewCodec(slots *heartbeat.Slots, budget *MemoryBudget) Codec {
	return Codec{CodecV2: encoding.GetCodecV2(encodingproto.Name), slots: slots, budget: budget}
}

// largeHeartbeatBytes is the size at which a heartbeat must acquire one of Codec.slots to be
// decoded.
const largeHeartbeatBytes = 4 << 10

// Marshal implements encoding.CodecV2.
func (c Codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *preEncodedResponse:
		SetHeader(m.Message, m.header)
		return marshalWithSuffix(m.Message, mem.SliceBuffer(m.shared))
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

// marshal encodes m without copying large unknown fields. Handlers store pre-encoded routes and
// list entries in those fields.
func (c Codec) marshal(m proto.Message) (mem.BufferSlice, error) {
	if done := m.ProtoReflect().GetUnknown(); len(done) > ZeroCopyThresholdBytes {
		m.ProtoReflect().SetUnknown(nil)
		defer m.ProtoReflect().SetUnknown(done)
		return marshalWithSuffix(m, c.budget.trackedBuffer(done))
	}
	return c.CodecV2.Marshal(m)
}

// Unmarshal implements encoding.CodecV2.
func (c Codec) Unmarshal(data mem.BufferSlice, v any) error {
	req, beat := v.(*metasrvpb.HeartbeatRequest)
	if !beat {
		return c.CodecV2.Unmarshal(data, v)
	}
	if data.Len() >= largeHeartbeatBytes {
		// Wait without a timeout. Slots are only held for CPU-bound work, so one will be free soon.
		if err := c.slots.Acquire(context.Background()); err != nil {
			return err
		}
		defer c.slots.Release()
		if data.Len() > admit.DecodeCostCheckThresholdBytes {
			data.Ref() // gRPC frees its own reference
			defer func() { data.Free() }()
			if _, err := admit.DecodeCost(&data, v); err != nil {
				return err
			}
		}
	}
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	return decodeHeartbeat(buffer.ReadOnlyData(), req)
}

// ZeroCopyThresholdBytes is the size up to which pre-encoded data is copied into the message
// buffer. Larger data is passed to gRPC as a separate buffer.
const ZeroCopyThresholdBytes = 4 << 10

// marshalWithSuffix marshals m and appends the pre-encoded suffix.
func marshalWithSuffix(m proto.Message, suffix mem.Buffer) (mem.BufferSlice, error) {
	head, err := proto.Marshal(m)
	if err != nil {
		suffix.Free()
		return nil, err
	}
	return mem.BufferSlice{mem.SliceBuffer(head), suffix}, nil
}

// SetHeader sets the header of a message, if its type has one.
func SetHeader(m proto.Message, h *metasrvpb.ResponseHeader) {
	r := m.ProtoReflect()
	if fd := r.Descriptor().Fields().ByName("header"); fd != nil {
		r.Set(fd, protoreflect.ValueOfMessage(h.ProtoReflect()))
	}
}
