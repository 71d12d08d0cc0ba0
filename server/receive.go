package server

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/greptime"
	"github.com/metasrv/metasrv/server/internal/respond"
)

const (
	// connWindow is the number of bytes that a client may have on the way to the member, on one
	// connection. gRPC reads them at once, so they take no memory.
	connWindow = 4 << 20
	// arrivalTime is how long a large request may take to arrive while others wait for its memory.
	arrivalTime = 10 * time.Second
	// deflateRatio is the highest ratio of gzip.
	deflateRatio = 1032
	// maxStreamRequest is the largest size in bytes of a request on a stream. Each watch keeps its
	// request in memory. The largest such request has two keys of 4 KiB.
	maxStreamRequest = 16 << 10
)

// receiver receives the unary requests of clients. gRPC would receive all requests at the same
// time, and show them to interceptors when they are complete. The receiver reads the size of a
// request first. Then it waits until there is memory for the rest. Meanwhile, HTTP/2 holds the
// request back at the client, and other requests on the connection go on.
type receiver struct {
	grpc.ServiceRegistrar
	*interceptor
}

// incoming is a request that arrives. The streams of gRPC have these methods, but gRPC doesn't
// promise them. Without them, requests are received without a limit.
type incoming interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	RecvCompress() string
}

// RegisterService registers a service whose unary requests the receiver receives. gRPC gets them as
// streams without a direction, for which it calls no stream interceptor. It doesn't promise that.
// Otherwise, unary requests would count twice.
func (r *receiver) RegisterService(desc *grpc.ServiceDesc, service any) {
	received := *desc
	received.Methods, received.Streams = nil, slices.Clone(desc.Streams)
	for _, m := range desc.Methods {
		handler := r.receiveFor("/"+desc.ServiceName+"/"+m.MethodName, m.Handler)
		received.Streams = append(received.Streams, grpc.StreamDesc{StreamName: m.MethodName, Handler: r.answerBy(handler)})
	}
	r.ServiceRegistrar.RegisterService(&received, service)
}

// answerBy returns a handler that does what gRPC does for a unary request, and also notices a
// response that gRPC drops. gRPC accepts a response and drops it without a report if the client
// cancels the call at that moment. The context of the call has ended by then.
func (r *receiver) answerBy(handler grpc.MethodHandler) grpc.StreamHandler {
	return func(service any, stream grpc.ServerStream) error {
		resp, err := handler(service, stream.Context(), stream.RecvMsg, r.unary)
		if err != nil {
			return err
		}
		m, isMessage := resp.(proto.Message)
		if isMessage && len(m.ProtoReflect().GetUnknown()) > respond.MaxCopiedBytes {
			// gRPC would compress the answer to a compressed request. Nothing would count the
			// compressed copy while the client doesn't read it. Only test streams fail here.
			_ = grpc.SetSendCompressor(stream.Context(), encoding.Identity)
		}
		err = stream.SendMsg(resp)
		if isMessage && stream.Context().Err() != nil {
			r.answers.Drop(m)
		}
		return err
	}
}

// receiveFor wraps a generated handler.
func (r *receiver) receiveFor(fullMethod string, next grpc.MethodHandler) grpc.MethodHandler {
	method, _ := greptime.NativeMethod(fullMethod)
	return func(service any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		in, ok := grpc.ServerTransportStreamFromContext(ctx).(incoming)
		if !ok {
			return next(service, ctx, decode, intercept)
		}
		began := time.Now()
		var memory, weight admit.Reservation
		defer memory.Shrink(0)
		defer weight.Shrink(0)
		var refusal error
		resp, err := next(service, ctx, func(m any) error {
			err := r.receive(ctx, fullMethod, in, m, &memory, &weight)
			if _, ours := errors.AsType[*metasrv.Error](err); ours {
				refusal = err
			}
			if rpcspec.Of(method).IsBlocking() { // for minutes, and the number of claims has its own limit
				memory.Shrink(0)
				weight.Shrink(0)
			}
			return err
		}, intercept)
		if refusal != nil {
			return r.respond(ctx, fullMethod, began, nil, r.redirect(ctx, method, refusal))
		}
		return resp, err
	}
}

// receive decodes a request into m. memory and weight get the memory that is reserved for the
// encoded request, and for decoding it.
func (r *receiver) receive(ctx context.Context, fullMethod string, in incoming, m any, memory, weight *admit.Reservation) error {
	arriving, err := r.limiter.AddPending(ctx)
	if err != nil {
		return r.elsewhere(err)
	}
	defer arriving.Add(-1)
	var header [5]byte // the format of gRPC: a flag for compression, and the size
	if err := in.ReadMessageHeader(header[:]); err != nil {
		return incomplete(err)
	}
	compressed, size := header[0] != 0, int(binary.BigEndian.Uint32(header[1:]))
	if size > metasrv.MaxRequestBytes {
		return tooLarge(metasrv.MaxRequestBytes)
	}
	needed := size
	if compressed {
		needed = min(size*deflateRatio, metasrv.MaxRequestBytes)
		if method, _ := greptime.NativeMethod(fullMethod); rpcspec.Of(method).IsExempt() { // these requests are small
			needed = max(size, admit.SmallRequest)
		}
	}
	data, err := r.read(ctx, fullMethod, in, size, needed, memory)
	if err != nil {
		return incomplete(err)
	}
	if compressed {
		if data, err = decompress(in.RecvCompress(), data, needed); err != nil {
			return err
		}
		memory.Shrink(data.Len())
	}
	if data.Len() > admit.SmallRequest {
		if *weight, err = r.reserveWeight(ctx, &data, m); err != nil {
			data.Free()
			return err
		}
	}
	return r.decode(data, m)
}

// reserveWeight waits for the memory that decoding a request takes. A request that needs more than
// the limit is decoded alone.
func (r *receiver) reserveWeight(ctx context.Context, data *mem.BufferSlice, m any) (admit.Reservation, error) {
	weight, err := admit.DecodeCost(data, m)
	if err != nil || weight <= admit.StreamWindow {
		return admit.Reservation{}, err
	}
	taken, err := r.limiter.Decoded.Reserve(ctx, weight)
	if errors.Is(err, metasrv.ErrOverloaded) {
		err = r.elsewhere(err)
	}
	return taken, err
}

// whole returns the next size bytes of a request, when the client has ended it.
func whole(in incoming, size int) (mem.BufferSlice, error) {
	data, err := in.Read(size)
	if err != nil {
		return nil, err
	}
	var next [5]byte
	if err = in.ReadMessageHeader(next[:]); errors.Is(err, io.EOF) {
		return data, nil
	}
	data.Free()
	if err == nil {
		err = status.Error(codes.Internal, "the call has more than one request")
	}
	return nil, err
}

// read returns the next size bytes of a request, when there is memory for the needed bytes. If this
// member could not execute a large request, it doesn't receive the request.
func (r *receiver) read(ctx context.Context, fullMethod string, in incoming, size, needed int, memory *admit.Reservation) (_ mem.BufferSlice, err error) {
	if needed <= admit.SmallRequest {
		return whole(in, size)
	}
	if err := r.admitLarge(ctx, fullMethod); err != nil {
		return nil, err
	}
	// A compressed request needs most of its memory when it is decompressed. So a small one is
	// received before that memory is reserved.
	var arrived mem.BufferSlice
	if size < needed && size <= admit.StreamWindow {
		if arrived, err = whole(in, size); err != nil {
			return nil, err
		}
	}
	if *memory, err = r.limiter.Encoded.Reserve(ctx, needed); err != nil {
		arrived.Free()
		return nil, r.elsewhere(err)
	}
	if arrived != nil {
		return arrived, nil
	}
	return r.await(in, size, memory)
}

// admitLarge returns an error if the caller may not call the method now, or if this member can't
// execute it.
func (r *receiver) admitLarge(ctx context.Context, fullMethod string) error {
	method, early := greptime.NativeMethod(fullMethod)
	end, err := r.limiter.Begin(ctx, method, false)
	if err != nil {
		return r.elsewhere(err)
	}
	end()
	if caller, err := r.gate.Authorize(ctx, method, access.CredentialOf(ctx)); err != nil {
		if tooMany := r.limiter.CheckRate(ctx, method, caller); tooMany != nil {
			err = tooMany
		}
		r.auditor.Record(ctx, method, caller, nil, err)
		return err
	}
	if rpcspec.Of(method).IsWrite() && !early { // early requests are forwarded
		return r.member.RequireLeader()
	}
	return nil
}

// await returns the next size bytes of a request. If they take longer than arrivalTime and others
// wait for memory, it returns ErrOverloaded.
func (r *receiver) await(in incoming, size int, memory *admit.Reservation) (mem.BufferSlice, error) {
	type result struct {
		data mem.BufferSlice
		err  error
	}
	arrived := make(chan result, 1)
	r.member.Go(func() { // ends when the request is answered
		data, err := whole(in, size)
		arrived <- result{data, err}
	})
	late := time.NewTicker(arrivalTime)
	defer late.Stop()
	for {
		select {
		case got := <-arrived:
			return got.data, got.err
		case <-late.C:
			late.Reset(time.Second)
			if memory.Contended() {
				return nil, metasrv.ErrOverloaded.With("the %d bytes of the request have not arrived within %s, and others wait for their memory: try again later",
					size, arrivalTime)
			}
		}
	}
}

// decompress returns a decompressed request with at most this number of bytes, and frees data.
func decompress(name string, data mem.BufferSlice, most int) (mem.BufferSlice, error) {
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
	plain, err := mem.ReadAll(io.LimitReader(reader, int64(most)+1), mem.DefaultBufferPool())
	if err == nil && plain.Len() <= most {
		return plain, nil
	}
	plain.Free()
	if err != nil {
		return nil, status.Errorf(codes.Internal, "the request can't be decompressed: %v", err)
	}
	return nil, tooLarge(most)
}

// receiveSmall decodes the next request on a stream into m. gRPC would accept large requests on any
// number of streams. single says that the client sends only one request. After the last request,
// receiveSmall returns io.EOF.
func (i *interceptor) receiveSmall(in incoming, m any, single bool) error {
	var header [5]byte
	if err := in.ReadMessageHeader(header[:]); err != nil {
		if errors.Is(err, io.EOF) && !single {
			return io.EOF
		}
		return incomplete(err)
	}
	size := int(binary.BigEndian.Uint32(header[1:]))
	if size > maxStreamRequest {
		return tooLarge(maxStreamRequest)
	}
	read := in.Read
	if single {
		read = func(n int) (mem.BufferSlice, error) { return whole(in, n) }
	}
	data, err := read(size)
	if err != nil {
		return incomplete(err)
	}
	if header[0] != 0 {
		if data, err = decompress(in.RecvCompress(), data, maxStreamRequest); err != nil {
			return err
		}
	}
	return i.decode(data, m)
}

// decode decodes a request into m, and frees data.
func (i *interceptor) decode(data mem.BufferSlice, m any) error {
	defer data.Free()
	if err := i.codec.Unmarshal(data, m); err != nil {
		return status.Errorf(codes.Internal, "the request can't be decoded: %v", err)
	}
	return nil
}

func tooLarge(most int) error {
	return status.Errorf(codes.ResourceExhausted, "the request has more than the %d bytes that it can have", most)
}

// incomplete returns the error for a request that did not arrive as a whole.
func incomplete(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return status.Error(codes.Internal, "the request is not complete")
	}
	return err
}
