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

// RequestTemplate is an encoded request with a fixed-length placeholder, such as a key, that is
// replaced for each call.
type RequestTemplate struct {
	encoded []byte
	len     int
	// offsets lists the byte offsets of the placeholder.
	offsets []int
}

// NewRequestTemplate returns a template for the encoded request. Each occurrence of the byte
// sequence part becomes a placeholder.
func NewRequestTemplate(encoded, part []byte) (*RequestTemplate, error) {
	t := &RequestTemplate{encoded: encoded, len: len(part)}
	for at := 0; ; {
		i := bytes.Index(encoded[at:], part)
		if i < 0 {
			break
		}
		t.offsets = append(t.offsets, at+i)
		at += i + len(part)
	}
	if len(t.offsets) == 0 {
		return nil, fmt.Errorf("the request does not contain %q", part)
	}
	return t, nil
}

// Fill returns a copy of the request with the placeholder replaced by part. It panics if their
// lengths differ.
func (t *RequestTemplate) Fill(part []byte) []byte {
	if len(part) != t.len {
		panic(fmt.Sprintf("%q has another length than %d", part, t.len))
	}
	b := bytes.Clone(t.encoded)
	for _, at := range t.offsets {
		copy(b[at:], part)
	}
	return b
}

// KeyGenerator generates fixed-length keys: a prefix followed by a zero-padded number.
type KeyGenerator struct {
	prefix string
	digits int
}

// NewKeyGenerator returns a generator with enough digits for count keys.
func NewKeyGenerator(prefix string, count uint64) KeyGenerator {
	return KeyGenerator{prefix: prefix, digits: max(8, len(fmt.Sprint(count)))}
}

// Append appends key number n to b.
func (k KeyGenerator) Append(b []byte, n uint64) []byte {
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

// Response receives the result of Call: its size and, if Keep is set, its encoded bytes. The next
// Call overwrites Bytes.
type Response struct {
	Keep  bool
	Size  int
	Bytes []byte
}

// Call sends an encoded request. It doesn't decode the response, because that would cost more than
// the rest of the call.
func Call(ctx context.Context, conn grpc.ClientConnInterface, method string, request []byte, resp *Response) error {
	return conn.Invoke(ctx, method, request, resp, rawCodecOption)
}

var rawCodecOption = grpc.ForceCodecV2(rawCodec{})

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

// RandomValue returns size random bytes. All are non-ASCII, so that NewRequestTemplate can't
// mistake part of a value for a key.
func RandomValue(size int) []byte {
	value := make([]byte, size)
	for i := range value {
		value[i] = byte(rand.Uint32()) | 0x80
	}
	return value
}

// DefaultConns returns the default number of connections for the given client count. It is low,
// because sharing a connection batches requests into fewer packets.
func DefaultConns(clients int) int { return min(max(clients/32, 1), 8) }
