package server

import (
	"context"

	"google.golang.org/grpc/encoding"
	encodingproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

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

// GetHeader returns the header, so that the interceptor can fill it.
func (e *encoded) GetHeader() *metasrvpb.ResponseHeader { return e.header }

// codec is gRPC's codec for protobuf. It sends encoded parts of responses without encoding them
// again.
type codec struct {
	encoding.CodecV2
	// turns limits how many large heartbeats are decoded at the same time.
	turns *heartbeat.Slots
	// answers tracks large responses. It is nil if there are none.
	answers *answers
}

func newCodec(turns *heartbeat.Slots) codec {
	return codec{CodecV2: encoding.GetCodecV2(encodingproto.Name), turns: turns}
}

// largeBeat is the size in bytes from which decoding a heartbeat needs a turn.
const largeBeat = 4 << 10

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *encoded:
		setHeader(m.Message, m.header)
		return parts(m.Message, mem.SliceBuffer(m.shared))
	case *metasrvpb.PutResponse:
		if b, ok := encodePut(m); ok {
			return mem.BufferSlice{mem.SliceBuffer(b)}, nil
		}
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
func (c codec) marshal(m proto.Message) (mem.BufferSlice, error) {
	if done := m.ProtoReflect().GetUnknown(); len(done) > copied {
		m.ProtoReflect().SetUnknown(nil)
		defer m.ProtoReflect().SetUnknown(done)
		return parts(m, c.answers.buffer(done))
	}
	return c.CodecV2.Marshal(m)
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if m, put := v.(*metasrvpb.PutRequest); put && len(data) == 1 {
		if decodePut(data[0].ReadOnlyData(), m) {
			return nil
		}
		m.Reset()
	}
	if _, beat := v.(*metasrvpb.HeartbeatRequest); beat && data.Len() >= largeBeat {
		// The wait is short, because holders of a turn only compute.
		if err := c.turns.Acquire(context.Background()); err != nil {
			return err
		}
		defer c.turns.Release()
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

// copied is the largest encoded part, in bytes, that is copied into the message. A larger part gets
// a buffer of its own.
const copied = 4 << 10

// parts returns the encoding of m, followed by the encoded part rest.
func parts(m proto.Message, rest mem.Buffer) (mem.BufferSlice, error) {
	head, err := proto.Marshal(m)
	if err != nil {
		rest.Free()
		return nil, err
	}
	return mem.BufferSlice{mem.SliceBuffer(head), rest}, nil
}
