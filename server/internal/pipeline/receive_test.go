package pipeline

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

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
