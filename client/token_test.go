package client

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs/certstest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// serveStore starts a member whose store serves nothing. It calls admit with the authorization of
// each call.
func serveStore(t *testing.T, admit func(authorization []string) error) (addr string) {
	t.Helper()
	check := func(ctx context.Context) error {
		md, _ := metadata.FromIncomingContext(ctx)
		return admit(md.Get(authorizationKey))
	}
	g := grpc.NewServer(
		grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := check(ctx); err != nil {
				return nil, err
			}
			return next(ctx, req)
		}),
		grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if err := check(s.Context()); err != nil {
				return err
			}
			return next(srv, s)
		}))
	metasrvpb.RegisterStoreServer(g, metasrvpb.UnimplementedStoreServer{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- g.Serve(l) }()
	t.Cleanup(func() {
		g.Stop()
		<-served
	})
	return l.Addr().String()
}

// Each call sends one token: unary calls, streams, and the calls that the client makes by itself.
func TestToken(t *testing.T) {
	sent := make(chan []string, 100)
	addr := serveStore(t, func(authorization []string) error {
		sent <- authorization
		return nil
	})
	c, err := New(Config{Endpoints: []string{addr}, Token: "abc"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, call := range []struct {
		ctx  context.Context
		want string
	}{{t.Context(), "Bearer abc"}, {WithToken(t.Context(), "other"), "Bearer other"}, {WithToken(t.Context(), ""), "Bearer abc"}} {
		_, _ = c.Store().Range(call.ctx, &metasrvpb.RangeRequest{}) // it is not implemented
		if got := <-sent; !slices.Equal(got, []string{call.want}) {
			t.Errorf("Range sends %q, want %q", got, call.want)
		}
	}
	watch, err := c.Store().Watch(t.Context(), &metasrvpb.WatchRequest{})
	if err == nil {
		_, _ = watch.Recv()
	}
	if got := <-sent; !slices.Equal(got, []string{"Bearer abc"}) {
		t.Errorf("Watch sends %q", got)
	}
}

func TestTokenCharacters(t *testing.T) {
	for _, token := range []string{"a b", "abc\n", "ä", "\x00"} {
		if err := (Config{Endpoints: []string{"127.0.0.1:1"}, Token: token}).Validate(); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("%q: %v", token, err)
		}
	}
}

// A token in a file can be replaced while a client runs. Calls and watches go on with the new one.
func TestTokenFileIsReadAgain(t *testing.T) {
	var valid atomic.Value
	valid.Store("Bearer one")
	addr := serveStore(t, func(authorization []string) error {
		if !slices.Equal(authorization, []string{valid.Load().(string)}) {
			return status.Error(codes.Unauthenticated, "the token was revoked")
		}
		return nil
	})
	file := filepath.Join(t.TempDir(), "token")
	write := func(token string) { certstest.Write(t, file, []byte(token)) }
	write("one\n")
	c := dial(t, func(cfg *Config) { cfg.TokenFile = file }, addr)
	responded := func(want codes.Code) {
		t.Helper()
		if _, err := c.Store().Range(t.Context(), &metasrvpb.RangeRequest{}); status.Code(err) != want {
			t.Errorf("%v, want %s", err, want)
		}
		watch, err := c.Store().Watch(t.Context(), &metasrvpb.WatchRequest{})
		if err == nil {
			_, err = watch.Recv()
		}
		if status.Code(err) != want {
			t.Errorf("watch: %v, want %s", err, want)
		}
	}
	responded(codes.Unimplemented)
	write("\ufefftwo\r\n") // as editors on Windows write it
	valid.Store("Bearer two")
	responded(codes.Unimplemented)
	write("") // the earlier token stays in use
	responded(codes.Unimplemented)
	valid.Store("Bearer three")
	responded(codes.Unauthenticated)
	write("three")
	responded(codes.Unimplemented)

	if _, err := New(Config{Endpoints: []string{addr}, TokenFile: file + "2"}); err == nil || !strings.Contains(err.Error(), file+"2") {
		t.Errorf("a missing file: %v", err)
	}
}

// A token is not sent to other machines without encryption, unless that is allowed.
func TestPlaintextToken(t *testing.T) {
	const elsewhere = "192.0.2.1:3002" // the dialer connects to the test's server
	calls := 0
	addr := serveStore(t, func([]string) error { calls++; return nil })
	toServer := func(ctx context.Context, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", addr)
	}
	for name, test := range map[string]struct {
		addr    string
		ctx     context.Context
		change  func(*Config)
		refused bool
	}{
		"loopback":         {addr, t.Context(), func(c *Config) { c.Token = "abc" }, false},
		"elsewhere":        {elsewhere, t.Context(), func(c *Config) { c.Token = "abc" }, true},
		"for a proxy":      {elsewhere, metadata.AppendToOutgoingContext(t.Context(), authorizationKey, "Basic abc"), func(*Config) {}, false},
		"of the call":      {elsewhere, WithToken(t.Context(), "abc"), func(*Config) {}, true},
		"allowed":          {elsewhere, t.Context(), func(c *Config) { c.Token, c.AllowPlaintextToken = "abc", true }, false},
		"no token at all":  {elsewhere, t.Context(), func(*Config) {}, false},
		"allowed for call": {elsewhere, WithToken(t.Context(), "abc"), func(c *Config) { c.AllowPlaintextToken = true }, false},
	} {
		t.Run(name, func(t *testing.T) {
			calls = 0
			c := dial(t, func(cfg *Config) {
				cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(toServer), grpc.WithTransportCredentials(insecure.NewCredentials())}
				test.change(cfg)
			}, test.addr)
			_, err := c.Store().Range(test.ctx, &metasrvpb.RangeRequest{})
			want := codes.Unimplemented
			if test.refused {
				want = codes.Unauthenticated
			}
			if status.Code(err) != want || (calls == 0) != test.refused || test.refused && !strings.Contains(err.Error(), "AllowPlaintextToken") {
				t.Errorf("%d calls, %v; want refused %t", calls, err, test.refused)
			}
		})
	}
}
