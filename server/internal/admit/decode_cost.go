package admit

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
)

// The decode cost of a request is the memory that decoding allocates beyond the encoded size. For
// example, an empty message in a repeated field is 2 bytes on the wire but about 128 bytes in
// memory.
const (
	// Approximate decode costs in bytes of one message, one string or bytes value, and one repeated
	// number.
	messageDecodeCost, stringDecodeCost, numberDecodeCost = 128, 32, 8
	// MaxDecodeCost is the maximum decode cost of a request, in bytes. It allows a million nested
	// messages.
	MaxDecodeCost = 128 << 20
	// DecodeCostCheckThresholdBytes is the largest encoded size that can't exceed MaxDecodeCost.
	// Smaller requests need no check.
	DecodeCostCheckThresholdBytes = MaxDecodeCost / (messageDecodeCost / 2)
	// maxMessageDepth limits the recursion into nested messages. No message of the protocol is
	// nested this deeply.
	maxMessageDepth = 32
)

// DecodeCost estimates the bytes needed to decode data into request. It returns ErrTooLarge above
// MaxDecodeCost. It also merges data into a single buffer, which decoding needs anyway.
func DecodeCost(data *mem.BufferSlice, request any) (int, error) {
	m, ok := request.(proto.Message)
	if !ok {
		return 0, nil
	}
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	data.Free()
	*data = mem.BufferSlice{buffer}
	cost := estimateDecodeCost(buffer.ReadOnlyData(), m.ProtoReflect().Descriptor(), maxMessageDepth)
	if cost > MaxDecodeCost {
		return 0, metasrv.ErrTooLarge.With("the request has so many entries that it would take more than %d MiB of memory: send fewer at a time", MaxDecodeCost>>20)
	}
	return cost, nil
}

// estimateDecodeCost estimates the memory needed to decode b. It stops early above MaxDecodeCost,
// and at malformed data, which the decoder will reject.
func estimateDecodeCost(b []byte, message protoreflect.MessageDescriptor, depth int) (cost int) {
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
		case field == nil: // unknown fields are not decoded
		case kind != protowire.BytesType:
			cost += numberDecodeCost
		case field.Kind() == protoreflect.MessageKind:
			content, _ := protowire.ConsumeBytes(value)
			cost += messageDecodeCost + estimateDecodeCost(content, field.Message(), depth-1)
		case field.Kind() == protoreflect.StringKind || field.Kind() == protoreflect.BytesKind:
			cost += stringDecodeCost
		default:
			cost += numberDecodeCost * countVarints(value)
		}
	}
	return cost
}

// countVarints counts the varints in the packed field b. Fixed-width numbers may be overcounted.
func countVarints(b []byte) (n int) {
	for _, c := range b {
		if c < 0x80 {
			n++
		}
	}
	return n
}
