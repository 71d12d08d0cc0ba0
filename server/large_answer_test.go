package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A member must have only one large response in memory until it is sent. Otherwise many callers
// could fill the memory.
func TestOneLargeAnswerAtATime(t *testing.T) {
	m := startPrepared(t, func(s *services) { s.answers.large = 4 << 10 })
	m.lead(t)
	a, b := m.addDatanode(t, 1), m.addDatanode(t, 2)
	for i := range 20 {
		m.createTable(t, fmt.Sprint("t", i), a, b)
	}
	service := clusterService{services: m.services}
	list := func(ctx context.Context) (*metasrvpb.ListRegionsResponse, error) {
		return service.ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	}
	first, err := list(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	impatient, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := list(impatient); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a second large answer was made before the first one was sent: %v", err)
	}
	wire := newCodec(nil)
	wire.answers = m.services.answers
	sent, err := wire.Marshal(first)
	if err != nil {
		t.Fatal(err)
	}
	_, err = list(impatient)
	wantWaited(t, "a second large answer while the first one is being sent", err)
	sent.Free()
	for range 3 { // gRPC sends these responses and frees their buffers
		if r, err := m.cluster().ListRegions(timeout(t), &metasrvpb.ListRegionsRequest{}); err != nil || len(r.GetRegions()) != 60 {
			t.Fatalf("%d regions, %v", len(r.GetRegions()), err)
		}
	}
}

// The turn of a response must be released after a while, even if its connection is broken.
func TestLostAnswerGivesTheTurnBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAnswers()
		a.large = 1
		e := a.list(t.Context(), 0)
		if err := e.add(&metasrvpb.Node{Problem: strings.Repeat("x", 4<<10)}); err != nil {
			t.Fatal(err)
		}
		resp := &metasrvpb.ListNodesResponse{}
		e.answer(resp)
		e.close()
		wire := newCodec(nil)
		wire.answers = a
		if _, err := wire.Marshal(resp); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := a.await(t.Context()); err != nil || time.Since(began) != sendingTime {
			t.Errorf("the next large answer began after %s, %v", time.Since(began), err)
		}
	})
}

// droppingStream accepts a response and drops it, as a stream of gRPC does if the client cancels
// the call at that moment.
type droppingStream struct {
	grpc.ServerStream
	ctx    context.Context
	cancel context.CancelFunc
	wire   codec
}

func (s droppingStream) Context() context.Context { return s.ctx }

func (s droppingStream) SendMsg(m any) error {
	_, err := s.wire.Marshal(m)
	s.cancel()
	return err
}

// The turn of a response that gRPC has dropped must be released at once.
func TestDroppedAnswerGivesTheTurnBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &services{answers: newAnswers()}
		s.answers.large = 1
		handler := func(_ any, ctx context.Context, _ func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			e := s.answers.list(ctx, 0)
			defer e.close()
			resp := &metasrvpb.ListNodesResponse{}
			err := e.add(&metasrvpb.Node{Problem: strings.Repeat("x", 4<<10)})
			e.answer(resp)
			return resp, err
		}
		stream := droppingStream{wire: newCodec(nil)}
		stream.wire.answers = s.answers
		stream.ctx, stream.cancel = context.WithCancel(t.Context())
		if err := (&receiver{interceptor: &interceptor{services: s}}).answerBy(handler)(nil, stream); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := s.answers.await(t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("the next large answer began after %s, %v", time.Since(began), err)
		}
	})
}

// The number of callers that wait for a large response must be limited, because each of them takes
// memory.
func TestWaitingForLargeAnswersIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAnswers()
		if err := a.await(t.Context()); err != nil {
			t.Fatal(err)
		}
		ctx, end := context.WithCancel(t.Context())
		for range a.mostWaiting + 1 {
			go func() { _ = a.await(ctx) }()
		}
		synctest.Wait()
		if err := a.await(ctx); !errors.Is(err, metasrv.ErrOverloaded) {
			t.Errorf("%d others wait: %v, want ErrOverloaded", a.mostWaiting, err)
		}
		end()
		synctest.Wait()
		<-a.turn
		if err := a.await(t.Context()); err != nil {
			t.Errorf("nobody waits: %v", err)
		}
	})
}

// Many clients ask for answers that they never read. The answers take a limited amount of memory,
// because the connections of these clients are closed, and other clients are served.
func TestUnreadAnswersTakeLimitedMemory(t *testing.T) {
	const clients, size = 20, 300 << 10
	m := startPrepared(t, func(s *services) {
		s.answers.large, s.answers.taking = 1<<20, 20*time.Millisecond
		s.answers.memory, s.answers.late.most = semaphore.NewWeighted(2<<20), 2<<20
	})
	m.lead(t)
	for i := range 3 {
		if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: fmt.Append(nil, "k", i), Value: make([]byte, size/3)}); err != nil {
			t.Fatal(err)
		}
	}
	all := &metasrvpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	var receiving sync.WaitGroup
	defer receiving.Wait()
	for range clients {
		conn := &deafConn{left: 16 << 10, deaf: make(chan struct{}), closed: make(chan struct{})}
		slow, err := grpc.NewClient("passthrough:///"+m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (_ net.Conn, err error) {
				conn.Conn, err = (&net.Dialer{}).DialContext(ctx, "tcp", addr)
				return conn, err
			}))
		if err != nil {
			t.Fatal(err)
		}
		receiving.Go(func() { _, _ = metasrvpb.NewStoreClient(slow).Range(t.Context(), all) })
		defer func() { _ = errors.Join(conn.Close(), slow.Close()) }()
		<-conn.deaf
	}
	if _, err := m.store().Range(timeout(t), all); err != nil {
		t.Errorf("a client that reads: %v", err)
	}
	most := 4<<20/size + 1 // and the connection of the client that reads
	eventually(t, "surplus connections are closed", func() bool { return m.services.answers.callers.Count() <= most })
}

// A member that is short of memory gives up a large answer, and still makes small ones.
func TestNoLargeAnswerWhileMemoryIsShort(t *testing.T) {
	a, short := newAnswers(), false
	a.short = func() bool { return short }
	large, small := a.list(t.Context(), 0), a.list(t.Context(), 0)
	defer large.close()
	defer small.close()
	if err := large.reserve(a.large); err != nil {
		t.Fatal(err)
	}
	short = true
	if err := large.reserve(2 * a.large); !errors.Is(err, metasrv.ErrTooLarge) || !strings.Contains(err.Error(), "pages") {
		t.Errorf("a large answer: %v, want ErrTooLarge with advice", err)
	}
	if err := small.reserve(a.page); err != nil {
		t.Errorf("a page: %v", err)
	}
}
