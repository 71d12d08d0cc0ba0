package callstream

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// echo returns the value of a write, after the duration in its key.
type echo struct {
	datanodepb.UnimplementedDatanodeServer
	stopped context.Context
	stop    context.CancelFunc
	// starts is true if the stream's handler has a Start.
	starts          bool
	unary, streamed atomic.Int32
	notify          func(value string) bool
	call            func(ctx context.Context, delay, value string) error
}

func respond(ctx context.Context, request *datanodepb.WriteRequest) (*datanodepb.WriteResponse, error) {
	delay, err := time.ParseDuration(string(request.GetKey()))
	if err != nil {
		return nil, status.Error(codes.OutOfRange, "no duration")
	}
	select {
	case <-time.After(delay):
	case <-ctx.Done():
	}
	return &datanodepb.WriteResponse{Result: request.GetValue()}, ctx.Err()
}

func (e *echo) Write(ctx context.Context, request *datanodepb.WriteRequest) (*datanodepb.WriteResponse, error) {
	e.unary.Add(1)
	return respond(ctx, request)
}

func (e *echo) WriteStream(stream datanodepb.Datanode_WriteStreamServer) error {
	handler := Handler[*datanodepb.WriteRequest, *datanodepb.WriteResponse]{Call: e.respondInStream}
	if e.starts {
		handler.Start = func(ctx context.Context, request *datanodepb.WriteRequest, done func(*datanodepb.WriteResponse, error)) {
			go func() { done(e.respondInStream(ctx, request)) }()
		}
	}
	return Serve(e.stopped, stream, handler)
}

func (e *echo) respondInStream(ctx context.Context, request *datanodepb.WriteRequest) (*datanodepb.WriteResponse, error) {
	e.streamed.Add(1)
	return respond(ctx, request)
}

func wantCode(t *testing.T, err error, want codes.Code) {
	t.Helper()
	if status.Code(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// withEcho runs a test for both kinds of handlers, after the first call, which opens the stream.
func withEcho(t *testing.T, streamMethod string, test func(*testing.T, *echo)) {
	t.Run("Call", func(t *testing.T) { runEcho(t, &echo{}, streamMethod, test) })
	t.Run("Start", func(t *testing.T) { runEcho(t, &echo{starts: true}, streamMethod, test) })
}

func runEcho(t *testing.T, e *echo, streamMethod string, test func(*testing.T, *echo)) {
	synctest.Test(t, func(t *testing.T) {
		const addr = "10.0.0.1:1"
		server := grpc.NewServer()
		host := new(memnet.Net).Host(addr)
		e.stopped, e.stop = context.WithCancel(t.Context())
		datanodepb.RegisterDatanodeServer(server, e)
		listener, err := host.Listen(addr)
		wantCode(t, err, codes.OK)
		go server.Serve(listener)
		defer server.Stop()
		conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(host.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
		wantCode(t, err, codes.OK)
		defer conn.Close()
		c := NewClient(datanodepb.Datanode_Write_FullMethodName, streamMethod, time.Minute)
		defer c.Close()
		e.call = func(ctx context.Context, delay, value string) error {
			resp := &datanodepb.WriteResponse{}
			err := c.Invoke(ctx, conn, &datanodepb.WriteRequest{Key: []byte(delay), Value: []byte(value)}, resp)
			if err == nil && string(resp.GetResult()) != value {
				t.Errorf("the response to %.20s is %.20s", value, resp.GetResult())
			}
			return err
		}
		e.notify = func(value string) bool {
			return c.Notify(conn, &datanodepb.WriteRequest{Key: []byte("0"), Value: []byte(value)})
		}
		wantCode(t, e.call(t.Context(), "1s", "first"), codes.OK)
		e.unary.Store(0)
		test(t, e)
	})
}

const writeStream = datanodepb.Datanode_WriteStream_FullMethodName

func TestEachCallGetsItsResponse(t *testing.T) {
	const count = 3 * maxCalls
	for method, wantUnary := range map[string]int32{writeStream: 1, "/an.earlier/Release": count + 2} {
		withEcho(t, method, func(t *testing.T, e *echo) {
			var calls sync.WaitGroup
			for i := range count {
				calls.Go(func() { wantCode(t, e.call(t.Context(), fmt.Sprint(i%7, "s"), fmt.Sprint(i)), codes.OK) })
			}
			wantCode(t, e.call(t.Context(), "wrong", ""), codes.OutOfRange)
			wantCode(t, e.call(t.Context(), "0", strings.Repeat("x", maxCallBytes)), codes.OK)
			if calls.Wait(); e.unary.Load() != wantUnary {
				t.Errorf("%s: %d calls were unary", method, e.unary.Load())
			}
		})
	}
}

func TestNotificationNeedsAStream(t *testing.T) {
	for method, want := range map[string]int32{writeStream: 1, "/an.earlier/Release": 0} {
		withEcho(t, method, func(t *testing.T, e *echo) {
			if queued := e.notify("small"); queued != (want == 1) {
				t.Errorf("%s: Notify returns %t", method, queued)
			}
			if e.notify(strings.Repeat("x", maxCallBytes)) {
				t.Errorf("%s: a large notification is queued", method)
			}
			synctest.Wait()
			if got := e.streamed.Load() + e.unary.Load(); got != want {
				t.Errorf("%s: the server has got %d calls, want %d", method, got, want)
			}
		})
	}
}

// Nothing sends the calls, as on a link that has stalled.
func TestCanceledCallLeavesTheOutbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := l.call(ctx, []byte("request"))
		wantCode(t, err, codes.DeadlineExceeded)
		if n := l.calls.len(); n != 0 {
			t.Errorf("%d calls are still waiting", n)
		}
	})
}

func TestLateAndMissingResponses(t *testing.T) {
	withEcho(t, writeStream, func(t *testing.T, e *echo) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantCode(t, e.call(ctx, "2s", "late"), codes.DeadlineExceeded)
		wantCode(t, e.call(t.Context(), "2s", "next"), codes.OK)
		wantCode(t, e.call(t.Context(), "3m", "hanging"), codes.Unavailable)
		wantCode(t, e.call(t.Context(), "0", "next"), codes.OK)
	})
}

func TestStopFinishesTheRunningCalls(t *testing.T) {
	withEcho(t, writeStream, func(t *testing.T, e *echo) {
		time.AfterFunc(time.Second, e.stop)
		wantCode(t, e.call(t.Context(), "2s", "running"), codes.OK)
	})
}
