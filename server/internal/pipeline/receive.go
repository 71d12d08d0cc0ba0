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
	// connWindowBytes is the HTTP/2 flow-control window per connection, in bytes. A large window
	// costs no memory, because gRPC drains the connection immediately.
	connWindowBytes = 4 << 20
	// receiveTimeout is the time limit for receiving each receivePartBytes of a large request. It
	// applies only while other requests are waiting for memory. Each part costs a round trip.
	receiveTimeout   = 10 * time.Second
	receivePartBytes = 2 << 20
	// maxDeflateRatio is gzip's maximum compression ratio, which bounds the decompressed size of a
	// request.
	maxDeflateRatio = 1032
	// maxStreamRequestBytes is the maximum size of a stream request in bytes. It is small because
	// each watch retains its request. The largest valid watch request has two 4 KiB keys.
	maxStreamRequestBytes = 16 << 10
)

// unaryReceiver reads unary requests under the memory budget. By default, gRPC buffers every
// request fully before any interceptor runs. The receiver reads only the length prefix, and
// reserves memory before it reads the body. Meanwhile, HTTP/2 flow control holds that body back
// without blocking other requests.
type unaryReceiver struct {
	grpc.ServiceRegistrar
	*Pipeline
}

// RegisterService registers service so that unaryReceiver reads its unary requests. It declares
// each unary method as a stream with neither ClientStreams nor ServerStreams set.
//
// This relies on undocumented gRPC behavior: such streams skip the stream interceptor. Otherwise
// both interceptors would count each request.
func (r *unaryReceiver) RegisterService(desc *grpc.ServiceDesc, service any) {
	received := *desc
	received.Methods, received.Streams = nil, slices.Clone(desc.Streams)
	for _, m := range desc.Methods {
		handler := r.withMemoryBudget("/"+desc.ServiceName+"/"+m.MethodName, m.Handler)
		received.Streams = append(received.Streams, grpc.StreamDesc{StreamName: m.MethodName, Handler: r.asStreamHandler(handler)})
	}
	r.ServiceRegistrar.RegisterService(&received, service)
}

// asStreamHandler adapts a unary handler to a stream handler. If the client cancels the call during
// the send, gRPC silently drops the response. The adapter detects this from the context and
// releases the response's memory budget.
func (r *unaryReceiver) asStreamHandler(handler grpc.MethodHandler) grpc.StreamHandler {
	intercept := r.interceptUnary // allocate the method value once
	return func(service any, stream grpc.ServerStream) error {
		resp, err := handler(service, stream.Context(), stream.RecvMsg, intercept)
		if err != nil {
			return err
		}
		m, isMessage := resp.(proto.Message)
		if isMessage && len(m.ProtoReflect().GetUnknown()) > respond.ZeroCopyThresholdBytes {
			// Disable compression for large responses, because the memory budget would not cover
			// the compressed copy. gRPC compresses by default if the request was compressed. This
			// call fails only on test streams.
			_ = grpc.SetSendCompressor(stream.Context(), encoding.Identity)
		}
		err = stream.SendMsg(resp)
		if isMessage && stream.Context().Err() != nil {
			r.Budget.ReleaseUnsent(m)
		}
		return err
	}
}

// withMemoryBudget wraps the generated handler next, so that its request is read and decoded under
// the memory budget.
func (r *unaryReceiver) withMemoryBudget(fullMethod string, next grpc.MethodHandler) grpc.MethodHandler {
	method, _ := r.resolveMethod(fullMethod)
	blocking := rpcspec.Of(method).IsBlocking()
	return func(service any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		began := time.Now()
		ctx, err := r.resolveCaller(ctx, method)
		if err != nil {
			return r.finishUnary(ctx, fullMethod, began, nil, err)
		}
		in, ok := grpc.ServerTransportStreamFromContext(ctx).(messageReader)
		if !ok {
			return next(service, ctx, decode, intercept)
		}
		ctx = r.Limiter.CPU.WithCall(ctx)
		defer admit.ReleaseCPU(ctx)
		var receiveMem, decodeMem admit.MemoryReservation
		defer receiveMem.Shrink(0)
		defer decodeMem.Shrink(0)
		var refusal error
		resp, err := next(service, ctx, func(m any) error {
			err := r.receive(ctx, fullMethod, in, m, &receiveMem, &decodeMem)
			if _, ours := errors.AsType[*metasrv.Error](err); ours {
				refusal = err
			}
			if blocking { // release early, because a lock wait can last minutes (lock queues have their own limit)
				receiveMem.Shrink(0)
				decodeMem.Shrink(0)
			}
			return err
		}, intercept)
		if refusal != nil {
			return r.finishUnary(ctx, fullMethod, began, nil, r.redirectAfterLeaderTransfer(ctx, method, refusal))
		}
		return resp, err
	}
}

// receive reads a request and decodes it into m. It reserves memory for both steps, and stores the
// reservations in receiveMem and decodeMem for the caller to release.
func (r *unaryReceiver) receive(ctx context.Context, fullMethod string, in messageReader, m any, receiveMem, decodeMem *admit.MemoryReservation) error {
	arriving, err := r.Limiter.AddPendingCall(ctx)
	if err != nil {
		return r.toNotReadyOnFollower(err)
	}
	defer arriving.Add(-1)
	var header [5]byte // the format of gRPC: a flag for compression, and the size
	if err := in.ReadMessageHeader(header[:]); err != nil {
		return incompleteRequestError(err)
	}
	compressed, size := header[0] != 0, int(binary.BigEndian.Uint32(header[1:]))
	if size > metasrv.MaxRequestBytes {
		return tooLargeError(metasrv.MaxRequestBytes)
	}
	needed := size
	if compressed {
		needed = min(size*maxDeflateRatio, metasrv.MaxRequestBytes)
		if method, _ := r.resolveMethod(fullMethod); rpcspec.Of(method).IsExemptFromLimits() { // these requests are small
			needed = max(size, admit.SmallRequestBytes)
		}
	}
	data, err := r.reserveAndRead(ctx, fullMethod, in, size, needed, receiveMem)
	if err != nil {
		return incompleteRequestError(err)
	}
	if compressed {
		if data, err = decompress(in.RecvCompress(), data, needed); err != nil {
			return err
		}
		receiveMem.Shrink(data.Len())
	}
	if data.Len() > admit.SmallRequestBytes {
		defer admit.ReleaseCPU(ctx)
		if *decodeMem, err = r.reserveDecodeMemory(ctx, &data, m); err != nil {
			data.Free()
			return err
		}
	}
	return r.decode(data, m)
}

// reserveDecodeMemory reserves the memory needed to decode data into m. A request that exceeds the
// budget reserves all of it. If decoding is expensive, it also waits for a time slice.
func (r *unaryReceiver) reserveDecodeMemory(ctx context.Context, data *mem.BufferSlice, m any) (admit.MemoryReservation, error) {
	if data.Len() > admit.StreamWindowBytes {
		if err := admit.Yield(ctx); err != nil {
			return admit.MemoryReservation{}, err
		}
	}
	cost, err := admit.DecodeCost(data, m)
	if err != nil || cost <= admit.StreamWindowBytes {
		return admit.MemoryReservation{}, err
	}
	admit.ReleaseCPU(ctx)
	taken, err := r.Limiter.DecodeBudget.Reserve(ctx, cost)
	if err == nil {
		err = admit.Yield(ctx)
	}
	if errors.Is(err, metasrv.ErrOverloaded) {
		err = r.toNotReadyOnFollower(err)
	}
	return taken, err
}

// reserveAndRead reserves reserveBytes of memory, and then reads a request body of the given size.
// If this member can't execute a large request, the request is rejected before it is read.
func (r *unaryReceiver) reserveAndRead(ctx context.Context, fullMethod string, in messageReader, size, reserveBytes int, memory *admit.MemoryReservation) (_ mem.BufferSlice, err error) {
	if reserveBytes <= admit.SmallRequestBytes {
		return readUnary(in, size)
	}
	if err := r.admitLargeRequest(ctx, fullMethod); err != nil {
		return nil, err
	}
	// Read a small compressed body before reserving memory, because the reservation is only needed
	// for decompression.
	var arrived mem.BufferSlice
	if size < reserveBytes && size <= admit.StreamWindowBytes {
		if arrived, err = readUnary(in, size); err != nil {
			return nil, err
		}
	}
	if *memory, err = r.Limiter.ReceiveBudget.Reserve(ctx, reserveBytes); err != nil {
		arrived.Free()
		return nil, r.toNotReadyOnFollower(err)
	}
	if arrived != nil {
		return arrived, nil
	}
	return r.readWithTimeout(in, size, memory)
}

// admitLargeRequest checks limits, authorization and leadership before a large request is read.
func (r *unaryReceiver) admitLargeRequest(ctx context.Context, fullMethod string) error {
	method, protocol := r.resolveMethod(fullMethod)
	end, err := r.Limiter.Admit(ctx, method, false)
	if err != nil {
		return r.toNotReadyOnFollower(err)
	}
	end()
	if caller, err := r.Authorizer.Authorize(ctx, method, access.CredentialOf(ctx)); err != nil {
		return r.refuse(ctx, method, caller, err)
	}
	if rpcspec.Of(method).IsWrite() && protocol == nil { // requests of other protocols are forwarded
		return r.Member.RequireLeader()
	}
	return nil
}

// readWithTimeout reads a request body of size bytes. It returns ErrOverloaded if a part exceeds
// receiveTimeout while other requests are waiting for memory.
func (r *unaryReceiver) readWithTimeout(in messageReader, size int, memory *admit.MemoryReservation) (mem.BufferSlice, error) {
	type result struct {
		data mem.BufferSlice
		err  error
	}
	arrived := make(chan result, 1)
	progress := make(chan struct{}, size/receivePartBytes+1)
	r.Member.Go(func() { // exits at the latest when the handler returns
		data, err := readUnaryInParts(in, size, func() { progress <- struct{}{} })
		arrived <- result{data, err}
	})
	overdue := time.NewTicker(receiveTimeout)
	defer overdue.Stop()
	for {
		select {
		case got := <-arrived:
			return got.data, got.err
		case <-progress:
			overdue.Reset(receiveTimeout)
		case <-overdue.C:
			overdue.Reset(time.Second)
			if r.Limiter.ReceiveBudget.HasWaiters(*memory) {
				return nil, metasrv.ErrOverloaded.With("the %d bytes of the request have not arrived in time, and others wait for their memory: try again later", size)
			}
		}
	}
}
