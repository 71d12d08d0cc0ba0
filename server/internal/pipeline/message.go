package pipeline

import (
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// messageReader reads the raw bytes of a request. gRPC's transport stream implements it, but not as
// a public API. If a stream lacks these methods, its requests bypass the memory budget.
type messageReader interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	RecvCompress() string
}

// readUnary reads a request of size bytes, and waits until the client has closed its side of the
// stream.
func readUnary(in messageReader, size int) (mem.BufferSlice, error) {
	data, err := in.Read(size)
	if err != nil {
		return nil, err
	}
	return endUnary(in, data)
}

// readUnaryInParts is like readUnary, and calls progress after each part.
func readUnaryInParts(in messageReader, size int, progress func()) (data mem.BufferSlice, _ error) {
	for left := size; left > 0; left -= receivePartBytes {
		part, err := in.Read(min(left, receivePartBytes))
		if err != nil {
			data.Free()
			return nil, err
		}
		data = append(data, part...)
		progress()
	}
	return endUnary(in, data)
}

// endUnary returns data if the call has no further request. Otherwise it frees data.
func endUnary(in messageReader, data mem.BufferSlice) (mem.BufferSlice, error) {
	var next [5]byte
	err := in.ReadMessageHeader(next[:])
	if errors.Is(err, io.EOF) {
		return data, nil
	}
	data.Free()
	if err == nil {
		err = status.Error(codes.Internal, "the call has more than one request")
	}
	return nil, err
}

// decompress decompresses data with the named compressor, and frees data. It fails if the result
// exceeds limit bytes.
func decompress(name string, data mem.BufferSlice, limit int) (mem.BufferSlice, error) {
	defer data.Free()
	compressor := encoding.GetCompressor(name)
	if compressor == nil {
		return nil, status.Errorf(codes.Unimplemented, "requests can't be compressed with %q", name)
	}
	source := data.Reader()
	defer func() { _ = source.Close() }() // frees the unread part of a damaged request
	reader, err := compressor.Decompress(source)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "the request can't be decompressed: %v", err)
	}
	if c, ok := reader.(io.Closer); ok {
		defer c.Close()
	}
	plain, err := mem.ReadAll(io.LimitReader(reader, int64(limit)+1), mem.DefaultBufferPool())
	if err == nil && plain.Len() <= limit {
		return plain, nil
	}
	plain.Free()
	if err != nil {
		return nil, status.Errorf(codes.Internal, "the request can't be decompressed: %v", err)
	}
	return nil, tooLargeError(limit)
}

// receiveStreamRequest decodes the next stream request into m, and returns io.EOF after the last
// one. singleRequest is true if the client sends only one request.
//
// It enforces maxStreamRequestBytes, because thousands of streams with requests of gRPC's maximum
// size would exhaust memory.
func (p *Pipeline) receiveStreamRequest(in messageReader, m any, singleRequest bool) error {
	var header [5]byte
	if err := in.ReadMessageHeader(header[:]); err != nil {
		if errors.Is(err, io.EOF) && !singleRequest {
			return io.EOF
		}
		return incompleteRequestError(err)
	}
	size := int(binary.BigEndian.Uint32(header[1:]))
	if size > maxStreamRequestBytes {
		return tooLargeError(maxStreamRequestBytes)
	}
	read := in.Read
	if singleRequest {
		read = func(n int) (mem.BufferSlice, error) { return readUnary(in, n) }
	}
	data, err := read(size)
	if err != nil {
		return incompleteRequestError(err)
	}
	if header[0] != 0 {
		if data, err = decompress(in.RecvCompress(), data, maxStreamRequestBytes); err != nil {
			return err
		}
	}
	return p.decode(data, m)
}

// decode decodes a request into m, and frees data.
func (p *Pipeline) decode(data mem.BufferSlice, m any) error {
	defer data.Free()
	if err := p.Codec.Unmarshal(data, m); err != nil {
		return status.Errorf(codes.Internal, "the request can't be decoded: %v", err)
	}
	return nil
}

func tooLargeError(limit int) error {
	return status.Errorf(codes.ResourceExhausted, "the request has more than the %d bytes that it can have", limit)
}

// incompleteRequestError converts an EOF in the middle of a request to a gRPC status error. Other
// errors are returned unchanged.
func incompleteRequestError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return status.Error(codes.Internal, "the request is not complete")
	}
	return err
}
