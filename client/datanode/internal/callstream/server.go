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

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// maxIdleWorkers limits the goroutines that a stream keeps, which saves growing their stacks.
	maxIdleWorkers = 64
	// callTimeout ends the calls that a client has given up. They share their contexts, so some get
	// only half of it.
	callTimeout = 4 * time.Minute
)

// job is a request with its context.
type job struct {
	ctx  context.Context
	call *datanodepb.Call
}

// server runs the calls of one stream concurrently.
type server struct {
	ctx     context.Context
	handle  func(ctx context.Context, request []byte) ([]byte, error)
	jobs    chan job
	results chan *datanodepb.Call
	idle    atomic.Int32
	// mu keeps new workers from starting once jobs is closed.
	mu      sync.Mutex
	closed  bool
	workers sync.WaitGroup
}

// Serve serves a stream with the handler of the unary method. When stopped is done, it finishes the
// running calls, and ends the stream.
func Serve[Request any, R interface {
	*Request
	proto.Message
}, Response proto.Message](stopped context.Context, stream grpc.ServerStream, handle func(context.Context, R) (Response, error)) error {
	s := &server{ctx: stream.Context(), jobs: make(chan job), results: make(chan *datanodepb.Call, maxCalls)}
	s.handle = func(ctx context.Context, data []byte) ([]byte, error) {
		request := R(new(Request))
		if err := proto.Unmarshal(data, request); err != nil {
			return nil, status.Error(codes.InvalidArgument, err.Error())
		}
		response, err := handle(ctx, request)
		if err != nil {
			return nil, err
		}
		return proto.Marshal(response)
	}
	return s.serve(stopped, stream)
}

func (s *server) serve(stopped context.Context, stream grpc.ServerStream) error {
	if err := stream.SendMsg(&datanodepb.Calls{}); err != nil { // the client waits for it
		return err
	}
	receiving, stopReceiving := context.WithCancel(stopped)
	go func() { // RecvMsg fails once serve has returned
		defer stopReceiving()
		s.receive(stream)
	}()
	sending, stopSending := context.WithCancel(context.Background())
	context.AfterFunc(receiving, func() {
		defer stopSending()
		s.mu.Lock()
		s.closed = true
		close(s.jobs)
		s.mu.Unlock()
		s.workers.Wait()
	})
	_ = sendBatches(sending, s.results, stream.SendMsg) // a failure also ends RecvMsg
	<-sending.Done()
	return status.Error(codes.Unavailable, "the datanode is stopping")
}

func (s *server) receive(stream grpc.ServerStream) {
	var ctx context.Context
	var renewAt time.Time
	for {
		requests := &datanodepb.Calls{}
		if stream.RecvMsg(requests) != nil {
			return
		}
		if now := time.Now(); now.After(renewAt) {
			ctx, renewAt = s.newContext(), now.Add(callTimeout/2)
		}
		s.dispatch(ctx, requests.GetCalls())
	}
}

func (s *server) newContext() context.Context {
	ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func (s *server) dispatch(ctx context.Context, calls []*datanodepb.Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	for _, call := range calls {
		select {
		case s.jobs <- job{ctx, call}:
		default:
			s.workers.Go(func() { s.work(job{ctx, call}) })
		}
	}
}

func (s *server) work(j job) {
	for ; j.call != nil; j = s.nextJob() {
		data, err := s.handle(j.ctx, j.call.GetMessage())
		if j.call.GetId() == 0 {
			continue
		}
		if err != nil {
			data, _ = proto.Marshal(status.Convert(err).Proto()) // the client notices a failure
		}
		j.call.Message, j.call.Failed = data, err != nil
		select {
		case s.results <- j.call:
		case <-s.ctx.Done():
		}
	}
}

// nextJob returns the zero job if the worker should end.
func (s *server) nextJob() job {
	defer s.idle.Add(-1)
	if s.idle.Add(1) > maxIdleWorkers {
		return job{}
	}
	return <-s.jobs
}
