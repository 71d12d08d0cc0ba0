package appendstream

import (
	"context"
	"sync"
	"sync/atomic"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// maxIdleWorkers limits the goroutines that a stream keeps, which saves growing their stacks.
const maxIdleWorkers = 64

// Handler is ReplicationServer.Append.
type Handler func(context.Context, *datanodepb.AppendRequest) (*datanodepb.AppendResponse, error)

// server runs the calls of one stream concurrently, so that they share syncs.
type server struct {
	ctx     context.Context
	handle  Handler
	calls   chan *datanodepb.AppendStreamRequest_Call
	results chan *datanodepb.AppendStreamResponse_Result
	idle    atomic.Int32
	// mu keeps new workers from starting while Serve waits for workers.
	mu      sync.Mutex
	workers sync.WaitGroup
}

// Serve serves a stream until it ends or stopped is done. It returns after all calls of handle.
func Serve(stopped context.Context, stream datanodepb.Replication_AppendStreamServer, handle Handler) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer context.AfterFunc(stopped, cancel)()
	s := &server{
		ctx: ctx, handle: handle,
		calls: make(chan *datanodepb.AppendStreamRequest_Call), results: make(chan *datanodepb.AppendStreamResponse_Result, maxCalls),
	}
	go func() { // Recv fails once Serve has returned
		defer cancel()
		for request, err := stream.Recv(); err == nil; request, err = stream.Recv() {
			s.dispatch(request.GetCalls())
		}
	}()
	err := sendBatches(ctx, s.results, func(results []*datanodepb.AppendStreamResponse_Result) error {
		return stream.Send(&datanodepb.AppendStreamResponse{Results: results})
	})
	s.mu.Lock()
	cancel()
	close(s.calls)
	s.mu.Unlock()
	s.workers.Wait()
	return err
}

func (s *server) dispatch(calls []*datanodepb.AppendStreamRequest_Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return
	}
	for _, call := range calls {
		select {
		case s.calls <- call:
		default:
			s.workers.Go(func() { s.work(call) })
		}
	}
}

func (s *server) work(call *datanodepb.AppendStreamRequest_Call) {
	for call != nil {
		result := &datanodepb.AppendStreamResponse_Result{Id: call.GetId()}
		if resp, err := s.handle(s.ctx, call.GetRequest()); err == nil {
			result.Response = resp
		}
		select {
		case s.results <- result:
		case <-s.ctx.Done():
		}
		call = s.nextCall()
	}
}

// nextCall returns nil if the worker should end.
func (s *server) nextCall() *datanodepb.AppendStreamRequest_Call {
	defer s.idle.Add(-1)
	if s.idle.Add(1) > maxIdleWorkers {
		return nil
	}
	return <-s.calls
}
