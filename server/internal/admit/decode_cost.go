package admit

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
)

// The decode cost of a request is the memory that it takes beyond its encoded size when it is
// decoded. An empty message in a list has two bytes, and takes sixty times as much.
const (
	// messageCost, stringCost and numberCost are the approximate decode costs in bytes of a
	// message, of a string or bytes, and of a number in a list.
	messageCost, stringCost, numberCost = 128, 32, 8
	// MaxDecodeCost is the limit for a request, in bytes. It allows a million messages.
	MaxDecodeCost = 128 << 20
	// MaxUncheckedBytes is the encoded size up to which no request exceeds MaxDecodeCost.
	MaxUncheckedBytes = MaxDecodeCost / (messageCost / 2)
	// maxDepth limits how deep messages are followed. The protocol has no message that deep.
	maxDepth = 32
)

// DecodeCost returns the decode cost of an encoded request in bytes, or ErrTooLarge. It replaces
// data by a single buffer, which decoding needs anyway.
func DecodeCost(data *mem.BufferSlice, request any) (int, error) {
	m, ok := request.(proto.Message)
	if !ok {
		return 0, nil
	}
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	data.Free()
	*data = mem.BufferSlice{buffer}
	cost := costOf(buffer.ReadOnlyData(), m.ProtoReflect().Descriptor(), maxDepth)
	if cost > MaxDecodeCost {
		return 0, metasrv.ErrTooLarge.With("the request has so many entries that it would take more than %d MiB of memory: send fewer at a time", MaxDecodeCost>>20)
	}
	return cost, nil
}

// costOf returns the decode cost of an encoded message. It stops above MaxDecodeCost, and at
// damaged data, which the decoder will refuse.
func costOf(b []byte, message protoreflect.MessageDescriptor, depth int) (cost int) {
	fields := message.Fields()
	for len(b) > 0 && depth > 0 && cost <= MaxDecodeCost {
		number, kind, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			break
		}
		size := protowire.ConsumeFieldValue(number, kind, b[tag:])
		if size < 0 {
			break
		}
		value := b[tag : tag+size]
		b = b[tag+size:]
		switch field := fields.ByNumber(number); {
		case field == nil: // stays encoded
		case kind != protowire.BytesType:
			cost += numberCost
		case field.Kind() == protoreflect.MessageKind:
			content, _ := protowire.ConsumeBytes(value)
			cost += messageCost + costOf(content, field.Message(), depth-1)
		case field.Kind() == protoreflect.StringKind || field.Kind() == protoreflect.BytesKind:
			cost += stringCost
		default:
			cost += numberCost * packedNumbers(value)
		}
	}
	return cost
}

// packedNumbers returns how many varints b has. Numbers of a fixed size count more than once.
func packedNumbers(b []byte) (n int) {
	for _, c := range b {
		if c < 0x80 {
			n++
		}
	}
	return n
}
