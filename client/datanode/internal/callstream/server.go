package callstream

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode/internal/workers"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// callTimeout ends the calls that a client has given up. They share their contexts, so some get
// only half of it.
const callTimeout = 4 * time.Minute

// message is a pointer to the protobuf message M.
type message[M any] interface {
	*M
	proto.Message
}

// Handler serves the calls of a method.
type Handler[Request, Response proto.Message] struct {
	// Call is the handler of the unary method. Each call has a goroutine.
	Call func(context.Context, Request) (Response, error)
	// Start replaces Call if it is not nil. It must not wait. It passes the result to respond
	// later, also if ctx is done.
	Start func(ctx context.Context, request Request, respond func(Response, error))
	// Check returns the error that replaces a response, or nil. The field may be nil.
	Check func(Response) error
}

// server runs the calls of one stream concurrently.
type server struct {
	stream  grpc.ServerStream
	start   func(context.Context, *datanodepb.Call)
	results *outbox
	// open counts the calls without a result.
	open atomic.Int64

	// mu keeps new calls from starting once closed is true.
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// Serve serves a stream. When stopped is done, it finishes the running calls, and ends the stream.
func Serve[M any, Request message[M], Response proto.Message](stopped context.Context, stream grpc.ServerStream, h Handler[Request, Response]) error {
	s := &server{stream: stream, results: newOutbox()}
	respond := func(call *datanodepb.Call, response Response, err error) {
		if err == nil && h.Check != nil {
			err = h.Check(response)
		}
		s.respond(call, response, err)
	}
	start := func(ctx context.Context, call *datanodepb.Call) {
		request := Request(new(M))
		switch err := proto.Unmarshal(call.GetMessage(), request); {
		case err != nil:
			s.respond(call, nil, status.Error(codes.InvalidArgument, err.Error()))
		case h.Start != nil:
			h.Start(ctx, request, func(response Response, err error) { respond(call, response, err) })
		default:
			response, err := h.Call(ctx, request)
			respond(call, response, err)
		}
	}
	s.start = start
	if h.Start == nil {
		pool := workers.New()
		defer pool.Close()
		s.start = func(ctx context.Context, call *datanodepb.Call) { pool.Go(func() { start(ctx, call) }) }
	}
	return s.serve(stopped)
}

func (s *server) serve(stopped context.Context) error {
	if err := s.stream.SendMsg(&datanodepb.Calls{}); err != nil { // the client waits for it
		return err
	}
	receiving, stopReceiving := context.WithCancel(stopped)
	go func() { // RecvMsg fails once serve has returned
		defer stopReceiving()
		s.receive()
	}()
	sending, stopSending := context.WithCancel(context.Background())
	context.AfterFunc(receiving, func() {
		defer stopSending()
		s.mu.Lock()
		s.closed = true
		s.mu.Unlock()
		s.running.Wait()
	})
	_ = s.send(sending) // a failure also ends RecvMsg
	<-sending.Done()
	return status.Error(codes.Unavailable, "the datanode is stopping")
}

// send sends all waiting responses at a time, until ctx is done and none waits.
func (s *server) send(ctx context.Context) error {
	for ctx.Err() == nil || s.results.len() > 0 {
		select {
		case <-ctx.Done():
		case <-s.results.filled:
		}
		if s.open.Load() > 0 {
			s.results.gather()
		}
		calls := s.results.take()
		if len(calls) == 0 {
			continue
		}
		if err := s.stream.SendMsg(&datanodepb.Calls{Calls: calls}); err != nil {
			return err
		}
	}
	return nil
}

func (s *server) receive() {
	var ctx context.Context
	var renewAt time.Time
	for {
		requests := &datanodepb.Calls{}
		if s.stream.RecvMsg(requests) != nil {
			return
		}
		if now := time.Now(); now.After(renewAt) {
			ctx = s.newContext()
			renewAt = now.Add(callTimeout / 2)
		}
		s.dispatch(ctx, requests.GetCalls())
	}
}

func (s *server) newContext() context.Context {
	ctx, cancel := context.WithTimeout(s.stream.Context(), callTimeout)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func (s *server) dispatch(ctx context.Context, calls []*datanodepb.Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.running.Add(len(calls))
	s.open.Add(int64(len(calls)))
	for _, call := range calls {
		s.start(ctx, call)
	}
}

// respond ends a call, and turns it into its response.
func (s *server) respond(call *datanodepb.Call, response proto.Message, err error) {
	defer s.running.Done()
	s.open.Add(-1)
	if call.GetId() == 0 {
		return
	}
	if err == nil {
		call.Message, err = proto.Marshal(response)
	}
	if err != nil {
		call.Message, _ = proto.Marshal(status.Convert(err).Proto()) // the client notices a failure
	}
	call.Failed = err != nil
	s.results.add(call)
}
