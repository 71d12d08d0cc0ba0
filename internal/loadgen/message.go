package loadgen

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// Template is an encoded request with a part of fixed length, such as a key, that differs between
// calls.
type Template struct {
	encoded []byte
	len     int
	// at has the positions of the part.
	at []int
}

// NewTemplate returns a template from an encoded request that contains part.
func NewTemplate(encoded, part []byte) (*Template, error) {
	t := &Template{encoded: encoded, len: len(part)}
	for at := 0; ; {
		i := bytes.Index(encoded[at:], part)
		if i < 0 {
			break
		}
		t.at = append(t.at, at+i)
		at += i + len(part)
	}
	if len(t.at) == 0 {
		return nil, fmt.Errorf("the request does not contain %q", part)
	}
	return t, nil
}

// With returns a new request with another part, which must have the same length.
func (t *Template) With(part []byte) []byte {
	if len(part) != t.len {
		panic(fmt.Sprintf("%q has another length than %d", part, t.len))
	}
	b := bytes.Clone(t.encoded)
	for _, at := range t.at {
		copy(b[at:], part)
	}
	return b
}

// Keys returns keys that consist of a prefix and a number. All have the same length.
type Keys struct {
	prefix string
	digits int
}

// NewKeys returns the keys for the numbers below count.
func NewKeys(prefix string, count uint64) Keys {
	return Keys{prefix: prefix, digits: max(8, len(fmt.Sprint(count)))}
}

// Append appends the key for a number.
func (k Keys) Append(b []byte, n uint64) []byte {
	b = append(b, k.prefix...)
	end := len(b) + k.digits
	for range k.digits {
		b = append(b, '0')
	}
	for i := end - 1; n > 0; i, n = i-1, n/10 {
		b[i] = byte('0' + n%10)
	}
	return b
}

// Response is the response to a Call: its size, and its encoded form if Keep is set. The next Call
// uses the same memory.
type Response struct {
	Keep  bool
	Size  int
	Bytes []byte
}

// Call sends an encoded request. It doesn't decode the response, because that would cost more than
// the rest of the call.
func Call(ctx context.Context, conn grpc.ClientConnInterface, method string, request []byte, resp *Response) error {
	return conn.Invoke(ctx, method, request, resp, rawMessages)
}

var rawMessages = grpc.ForceCodecV2(rawCodec{})

// rawCodec passes encoded protobuf messages through.
type rawCodec struct{}

// Name implements encoding.CodecV2. Servers see ordinary protobuf.
func (rawCodec) Name() string { return "proto" }

// Marshal implements encoding.CodecV2.
func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	b, ok := v.([]byte)
	if !ok {
		return nil, fmt.Errorf("%T is no encoded message", v)
	}
	return mem.BufferSlice{mem.SliceBuffer(b)}, nil
}

// Unmarshal implements encoding.CodecV2.
func (rawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	a, ok := v.(*Response)
	if !ok {
		return fmt.Errorf("%T takes no encoded message", v)
	}
	a.Size = data.Len()
	if a.Keep {
		a.Bytes = slices.Grow(a.Bytes[:0], a.Size)[:a.Size]
		data.CopyTo(a.Bytes)
	}
	return nil
}

// RandomValue returns bytes that can't be compressed. They contain no letters and digits, so no key
// is found in them.
func RandomValue(size int) []byte {
	value := make([]byte, size)
	for i := range value {
		value[i] = byte(rand.Uint32()) | 0x80
	}
	return value
}

// DefaultConns returns the number of connections that some clients share. It is low, because a few
// packets with many requests are cheaper than many packets.
func DefaultConns(clients int) int { return min(max(clients/32, 1), 8) }
