package pipeline

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// droppingStream accepts a response and drops it, as a stream of gRPC does if the client cancels
// the call at that moment.
type droppingStream struct {
	grpc.ServerStream
	ctx    context.Context
	cancel context.CancelFunc
	wire   respond.Codec
}

func (s droppingStream) Context() context.Context { return s.ctx }

func (s droppingStream) SendMsg(m any) error {
	_, err := s.wire.Marshal(m)
	s.cancel()
	return err
}

// slowReader delivers a request at a rate in bytes a second.
type slowReader struct {
	messageReader
	ctx  context.Context
	rate int
}

func (r slowReader) Read(n int) (mem.BufferSlice, error) {
	if !sleep.For(r.ctx, time.Duration(n/r.rate)*time.Second) {
		return nil, r.ctx.Err()
	}
	return mem.BufferSlice{make(mem.SliceBuffer, n)}, nil
}

func (slowReader) ReadMessageHeader([]byte) error { return io.EOF }

// spawningMember only starts goroutines.
type spawningMember struct{ Member }

func (spawningMember) Go(f func()) { go f() }

func TestOnlyAStalledRequestLosesItsMemoryToWaiters(t *testing.T) {
	const size = metasrv.MaxRequestBytes
	for rate, want := range map[int]error{500e3: nil, 10e3: metasrv.ErrOverloaded} {
		synctest.Test(t, func(t *testing.T) {
			limiter := admit.NewLimiter(admit.Limits{}, &admit.ConnTracker{}, nil, prometheus.NewRegistry())
			limiter.ReceiveBudget.SetLimit(size, time.Hour)
			memory, err := limiter.ReceiveBudget.Reserve(t.Context(), size)
			if err != nil {
				t.Fatal(err)
			}
			go func() { _, _ = limiter.ReceiveBudget.Reserve(t.Context(), size) }()
			r := &unaryReceiver{Pipeline: &Pipeline{Member: spawningMember{}, Limiter: limiter}}
			data, err := r.readWithTimeout(slowReader{ctx: t.Context(), rate: rate}, size, &memory)
			if !errors.Is(err, want) {
				t.Errorf("at %d bytes a second, the error is %v, want %v", rate, err, want)
			}
			if err == nil && data.Len() != size {
				t.Errorf("the request has %d bytes, want %d", data.Len(), size)
			}
		})
	}
}

func TestRequestIsRefusedBeforeItsCallerGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := admit.NewLimiter(admit.Limits{}, &admit.ConnTracker{}, nil, prometheus.NewRegistry())
		limiter.ReceiveBudget.SetLimit(1<<20, time.Hour)
		if _, err := limiter.ReceiveBudget.Reserve(t.Context(), 1<<20); err != nil {
			t.Fatal(err)
		}
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(rpcspec.IdleTimeoutKey, "3000"))
		began := time.Now()
		if _, err := limiter.ReceiveBudget.Reserve(ctx, 1<<20); !errors.Is(err, metasrv.ErrOverloaded) {
			t.Errorf("the error is %v", err)
		}
		if took := time.Since(began); took != 1500*time.Millisecond {
			t.Errorf("the refusal has taken %s, want half of the timeout", took)
		}
	})
}

// The slot of a response that gRPC has dropped must be released at once.
func TestDroppedResponseReleasesTheSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Pipeline{Budget: respond.NewMemoryBudget(&admit.ConnTracker{})}
		s.Budget.LargeBytes = 1
		handler := func(_ any, ctx context.Context, _ func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			e := s.Budget.NewPage(ctx, 0)
			defer e.Close()
			resp := &metasrvpb.ListNodesResponse{}
			err := e.Add(&metasrvpb.Node{Problem: strings.Repeat("x", 4<<10)})
			e.AttachTo(resp)
			return resp, err
		}
		stream := droppingStream{wire: respond.NewCodec(nil, s.Budget)}
		stream.ctx, stream.cancel = context.WithCancel(t.Context())
		if err := (&unaryReceiver{Pipeline: s}).asStreamHandler(handler)(nil, stream); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := s.Budget.LargeSlot.Acquire(t.Context(), 1); err != nil || time.Since(began) != 0 {
			t.Errorf("the next large response began after %s, %v", time.Since(began), err)
		}
	})
}
