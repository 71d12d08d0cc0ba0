package pipeline

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/respond"
)

const (
	// connWindow is the number of bytes that a client may have on the way to the member, on one
	// connection. gRPC reads them at once, so they take no memory.
	connWindow = 4 << 20
	// receiveTimeout is how long a large request may take to arrive while others wait for its
	// memory.
	receiveTimeout = 10 * time.Second
	// deflateRatio is the highest compression ratio of gzip.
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
	*Pipeline
}

// RegisterService registers a service whose unary requests the receiver receives. gRPC gets them as
// streams without a direction, for which it calls no stream interceptor. This behaviour is
// undocumented. If it changed, unary requests would be counted twice.
func (r *receiver) RegisterService(desc *grpc.ServiceDesc, service any) {
	received := *desc
	received.Methods, received.Streams = nil, slices.Clone(desc.Streams)
	for _, m := range desc.Methods {
		handler := r.receiveFor("/"+desc.ServiceName+"/"+m.MethodName, m.Handler)
		received.Streams = append(received.Streams, grpc.StreamDesc{StreamName: m.MethodName, Handler: r.asStreamHandler(handler)})
	}
	r.ServiceRegistrar.RegisterService(&received, service)
}

// asStreamHandler returns a handler that does what gRPC does for a unary request, and also notices
// a response that gRPC drops. gRPC accepts a response and drops it without a report if the client
// cancels the call at that moment. The context of the call has ended by then.
func (r *receiver) asStreamHandler(handler grpc.MethodHandler) grpc.StreamHandler {
	return func(service any, stream grpc.ServerStream) error {
		resp, err := handler(service, stream.Context(), stream.RecvMsg, r.unary)
		if err != nil {
			return err
		}
		m, isMessage := resp.(proto.Message)
		if isMessage && len(m.ProtoReflect().GetUnknown()) > respond.MaxCopiedBytes {
			// gRPC would compress the response to a compressed request. Nothing would count the
			// compressed copy while the client doesn't read it. Only test streams fail here.
			_ = grpc.SetSendCompressor(stream.Context(), encoding.Identity)
		}
		err = stream.SendMsg(resp)
		if isMessage && stream.Context().Err() != nil {
			r.Budget.Drop(m)
		}
		return err
	}
}

// receiveFor wraps a generated handler.
func (r *receiver) receiveFor(fullMethod string, next grpc.MethodHandler) grpc.MethodHandler {
	method, _ := r.resolve(fullMethod)
	return func(service any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		in, ok := grpc.ServerTransportStreamFromContext(ctx).(messageReader)
		if !ok {
			return next(service, ctx, decode, intercept)
		}
		began := time.Now()
		var memory, cost admit.Reservation
		defer memory.Shrink(0)
		defer cost.Shrink(0)
		var refusal error
		resp, err := next(service, ctx, func(m any) error {
			err := r.receive(ctx, fullMethod, in, m, &memory, &cost)
			if _, ours := errors.AsType[*metasrv.Error](err); ours {
				refusal = err
			}
			if rpcspec.Of(method).IsBlocking() { // it may wait for minutes; claims have their own limit
				memory.Shrink(0)
				cost.Shrink(0)
			}
			return err
		}, intercept)
		if refusal != nil {
			return r.respond(ctx, fullMethod, began, nil, r.redirect(ctx, method, refusal))
		}
		return resp, err
	}
}

// receive decodes a request into m. memory and cost get the memory that is reserved for the
// encoded request, and for decoding it.
func (r *receiver) receive(ctx context.Context, fullMethod string, in messageReader, m any, memory, cost *admit.Reservation) error {
	arriving, err := r.Limiter.AddPending(ctx)
	if err != nil {
		return r.shedLoad(err)
	}
	defer arriving.Add(-1)
	var header [5]byte // the format of gRPC: a flag for compression, and the size
	if err := in.ReadMessageHeader(header[:]); err != nil {
		return incompleteError(err)
	}
	compressed, size := header[0] != 0, int(binary.BigEndian.Uint32(header[1:]))
	if size > metasrv.MaxRequestBytes {
		return tooLargeError(metasrv.MaxRequestBytes)
	}
	needed := size
	if compressed {
		needed = min(size*deflateRatio, metasrv.MaxRequestBytes)
		if method, _ := r.resolve(fullMethod); rpcspec.Of(method).IsExempt() { // these requests are small
			needed = max(size, admit.SmallRequest)
		}
	}
	data, err := r.read(ctx, fullMethod, in, size, needed, memory)
	if err != nil {
		return incompleteError(err)
	}
	if compressed {
		if data, err = decompress(in.RecvCompress(), data, needed); err != nil {
			return err
		}
		memory.Shrink(data.Len())
	}
	if data.Len() > admit.SmallRequest {
		if *cost, err = r.reserveDecodeCost(ctx, &data, m); err != nil {
			data.Free()
			return err
		}
	}
	return r.decode(data, m)
}

// reserveDecodeCost waits for the memory that decoding a request takes. A request that needs more
// than the limit is decoded alone.
func (r *receiver) reserveDecodeCost(ctx context.Context, data *mem.BufferSlice, m any) (admit.Reservation, error) {
	cost, err := admit.DecodeCost(data, m)
	if err != nil || cost <= admit.StreamWindow {
		return admit.Reservation{}, err
	}
	taken, err := r.Limiter.Decoded.Reserve(ctx, cost)
	if errors.Is(err, metasrv.ErrOverloaded) {
		err = r.shedLoad(err)
	}
	return taken, err
}

// read returns the next size bytes of a request, when there is memory for the needed bytes. If this
// member could not execute a large request, it doesn't receive the request.
func (r *receiver) read(ctx context.Context, fullMethod string, in messageReader, size, needed int, memory *admit.Reservation) (_ mem.BufferSlice, err error) {
	if needed <= admit.SmallRequest {
		return readUnary(in, size)
	}
	if err := r.admitLarge(ctx, fullMethod); err != nil {
		return nil, err
	}
	// A compressed request needs most of its memory when it is decompressed. So a small one is
	// received before that memory is reserved.
	var arrived mem.BufferSlice
	if size < needed && size <= admit.StreamWindow {
		if arrived, err = readUnary(in, size); err != nil {
			return nil, err
		}
	}
	if *memory, err = r.Limiter.Encoded.Reserve(ctx, needed); err != nil {
		arrived.Free()
		return nil, r.shedLoad(err)
	}
	if arrived != nil {
		return arrived, nil
	}
	return r.await(in, size, memory)
}

// admitLarge returns an error if the caller may not call the method now, or if this member can't
// execute it.
func (r *receiver) admitLarge(ctx context.Context, fullMethod string) error {
	method, protocol := r.resolve(fullMethod)
	end, err := r.Limiter.Begin(ctx, method, false)
	if err != nil {
		return r.shedLoad(err)
	}
	end()
	if caller, err := r.Authorizer.Authorize(ctx, method, access.CredentialOf(ctx)); err != nil {
		if tooMany := r.Limiter.CheckRate(ctx, method, caller); tooMany != nil {
			err = tooMany
		}
		r.Auditor.Record(ctx, method, caller, nil, err)
		return err
	}
	if rpcspec.Of(method).IsWrite() && protocol == nil { // requests of other protocols are forwarded
		return r.Member.RequireLeader()
	}
	return nil
}

// await returns the next size bytes of a request. If they take longer than receiveTimeout and
// others wait for memory, it returns ErrOverloaded.
func (r *receiver) await(in messageReader, size int, memory *admit.Reservation) (mem.BufferSlice, error) {
	type result struct {
		data mem.BufferSlice
		err  error
	}
	arrived := make(chan result, 1)
	r.Member.Go(func() { // ends when the request is served
		data, err := readUnary(in, size)
		arrived <- result{data, err}
	})
	overdue := time.NewTicker(receiveTimeout)
	defer overdue.Stop()
	for {
		select {
		case got := <-arrived:
			return got.data, got.err
		case <-overdue.C:
			overdue.Reset(time.Second)
			if r.Limiter.Encoded.Contended(*memory) {
				return nil, metasrv.ErrOverloaded.With("the %d bytes of the request have not arrived within %s, and others wait for their memory: try again later",
					size, receiveTimeout)
			}
		}
	}
}
