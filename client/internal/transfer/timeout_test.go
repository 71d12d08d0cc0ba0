package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/metasrv/metasrv/raftfsm/memnet"
)

const (
	// linkRate makes a megabyte take 10 s.
	linkRate = 100e3
	timeout  = time.Second
)

// slowLink is a connection with linkRate in each direction.
type slowLink struct {
	net      memnet.Net
	listener net.Listener
	conn     *grpc.ClientConn
}

func newSlowLink(t *testing.T) *slowLink {
	l := &slowLink{}
	l.net.Limit(linkRate, []string{"client"}, []string{"server"})
	l.net.Limit(linkRate, []string{"server"}, []string{"client"})
	var err error
	if l.listener, err = l.net.Host("server").Listen("server:1"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		l.net.Cut("server")
		time.Sleep(time.Second) // for the timers of the link
	})
	return l
}

// serveGRPC serves the methods "hang", "small" and "large", whose response has a megabyte.
func (l *slowLink) serveGRPC(t *testing.T) {
	const window = 8 << 20
	server := grpc.NewServer(grpc.StaticStreamWindowSize(window), grpc.StaticConnWindowSize(window),
		grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			if err := stream.RecvMsg(&wrapperspb.BytesValue{}); err != nil {
				return err
			}
			switch method, _ := grpc.MethodFromServerStream(stream); method {
			case "/test/hang":
				<-stream.Context().Done()
			case "/test/large":
				return stream.SendMsg(wrapperspb.Bytes(make([]byte, 1e6)))
			}
			return stream.SendMsg(&wrapperspb.BytesValue{})
		}))
	go func() { _ = server.Serve(l.listener) }()
	t.Cleanup(server.Stop)
	var err error
	l.conn, err = grpc.NewClient("passthrough:///server:1", DialOption(),
		grpc.WithContextDialer(l.net.Host("client").Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.conn.Close() })
}

func (l *slowLink) call(ctx context.Context, method string, size int) error {
	return l.conn.Invoke(ctx, "/test/"+method, wrapperspb.Bytes(make([]byte, size)), &wrapperspb.BytesValue{})
}

func TestAttempt(t *testing.T) {
	cutAfter := func(d time.Duration, from, to string) func(context.Context, *slowLink) {
		return func(_ context.Context, l *slowLink) { time.AfterFunc(d, func() { l.net.Hold(from, to) }) }
	}
	upload := func(ctx context.Context, l *slowLink) {
		go func() { _ = l.call(ctx, "small", 3e6) }()
		time.Sleep(time.Second)
	}
	for name, tc := range map[string]struct {
		method string
		size   int
		before func(context.Context, *slowLink)
		code   codes.Code
		// seconds is the time of the call, give or take one.
		seconds time.Duration
	}{
		"large request":          {"small", 1e6, nil, codes.OK, 10},
		"large response":         {"large", 0, nil, codes.OK, 10},
		"behind a backlog":       {"small", 0, upload, codes.OK, 11},
		"behind responses":       {"small", 0, func(ctx context.Context, l *slowLink) { l.download(ctx) }, codes.OK, 2},
		"hangs":                  {"hang", 0, nil, codes.DeadlineExceeded, 1},
		"hangs beside an upload": {"hang", 0, upload, codes.DeadlineExceeded, 12},
		"hangs after arrival":    {"hang", 1e6, nil, codes.DeadlineExceeded, 18},
		"request is cut":         {"small", 1e6, cutAfter(3*time.Second, "client", "server"), codes.DeadlineExceeded, 4},
		"response is cut":        {"large", 0, cutAfter(3*time.Second, "server", "client"), codes.DeadlineExceeded, 4},
		"large packets are lost": {
			"small", 1e6, func(_ context.Context, l *slowLink) { l.net.DropLarge("client", "server", 1400) }, codes.DeadlineExceeded, 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newSlowLink(t)
				l.serveGRPC(t)
				if tc.before != nil {
					tc.before(t.Context(), l)
				}
				ctx, cancel := WithSoftTimeout(t.Context(), 2*timeout)
				defer cancel()
				attempt, end := Attempt(ctx, timeout)
				defer end()
				began := time.Now()
				if err := l.call(attempt, tc.method, tc.size); status.Code(err) != tc.code {
					t.Errorf("the call has ended with %v, want %s", err, tc.code)
				}
				if took := time.Since(began); (took - tc.seconds*time.Second).Abs() > time.Second {
					t.Errorf("the call has taken %s, want about %d s", took, tc.seconds)
				}
			})
		})
	}
}

// download keeps large responses arriving until ctx is done.
func (l *slowLink) download(ctx context.Context) {
	for range 2 {
		go func() {
			for ctx.Err() == nil {
				_ = l.call(ctx, "large", 0)
			}
		}()
	}
	time.Sleep(time.Second)
}

func TestResponsesOfOtherCallsKeepNoCallAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLink(t)
		l.serveGRPC(t)
		downloading, stop := context.WithCancel(t.Context())
		defer stop()
		l.download(downloading)
		time.AfterFunc(10*time.Minute, stop)
		ctx, cancel := WithSoftTimeout(t.Context(), 2*timeout)
		defer cancel()
		attempt, end := Attempt(ctx, timeout)
		defer end()
		began := time.Now()
		_ = l.call(attempt, "hang", 0)
		if took := time.Since(began); took > 90*time.Second {
			t.Errorf("the call has ended after %s", took)
		}
	})
}

func TestMeterIgnoresOtherResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLink(t)
		l.serveGRPC(t)
		l.download(t.Context())
		m := &Meter{IgnoresOtherResponses: true}
		go func() { _ = l.call(WithMeter(t.Context(), m), "hang", 0) }()
		for range 5 {
			time.Sleep(time.Second)
			if m.Advanced() {
				t.Fatal("the call has advanced")
			}
		}
	})
}

func TestDeadlineOfTheCallerEndsATransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLink(t)
		l.serveGRPC(t)
		caller, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		ctx, release := WithDefaultTimeout(caller, time.Hour)
		defer release()
		attempt, end := Attempt(ctx, timeout)
		defer end()
		if err := l.call(attempt, "small", 1e6); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("the call has ended with %v", err)
		}
	})
}

func TestDerivedContextHasTheErrorOfTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := WithIdleTimeout(t.Context(), timeout)
		defer cancel()
		derived, release := context.WithCancel(ctx)
		defer release()
		began := time.Now()
		<-derived.Done()
		if took := time.Since(began); took != timeout {
			t.Errorf("the context has ended after %s", took)
		}
		if err := context.Cause(derived); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the cause is %v", err)
		}
		if err := derived.Err(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the error is %v", err)
		}
	})
}

func TestHTTPTransferOutlastsTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLink(t)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			_, _ = w.Write(body)
		})}
		go func() { _ = server.Serve(l.listener) }()
		defer server.Close()
		transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return l.net.Host("client").Dial(ctx, addr)
		}}
		ctx, cancel := WithIdleTimeout(t.Context(), timeout)
		defer cancel()
		body := make([]byte, 1e6)
		request, _ := http.NewRequestWithContext(TraceHTTP(ctx, len(body)), http.MethodPut, "http://server:1", bytes.NewReader(body))
		response, err := transport.RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, response.Body); err != nil {
			t.Error(err)
		}
	})
}
