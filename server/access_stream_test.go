package server

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// watchAs opens a watch with a token, and waits until it is served.
func (m *testMemberServer) watchAs(t *testing.T, token string) (grpc.ServerStreamingClient[metasrvpb.WatchResponse], error) {
	t.Helper()
	watch, err := m.store().Watch(with(t, token), &metasrvpb.WatchRequest{Key: []byte("k")})
	if err != nil {
		return nil, err
	}
	_, err = watch.Recv() // the current state
	return watch, err
}

// An open watch ends with its next message after its token was revoked or has expired. The message
// is not delivered.
func TestWatchEndsWithItsToken(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	tokens := metasrvpb.NewAuthClient(m.conn)
	m.createToken(t, "revoked", auth.Reader, 0)
	revoked, err := m.watchAs(t, "revoked")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tokens.RevokeToken(with(t, testBootstrap), &metasrvpb.RevokeTokenRequest{Name: "revoked"}); err != nil {
		t.Fatal(err)
	}

	var expired grpc.ServerStreamingClient[metasrvpb.WatchResponse]
	ttl := 100 * time.Millisecond
	for ; ; ttl *= 2 { // on a busy machine, a token can expire before the watch is open
		if _, err := tokens.CreateToken(with(t, testBootstrap), &metasrvpb.CreateTokenRequest{
			Hash: auth.Hash(ttl.String()), Name: ttl.String(), Role: auth.Reader, TtlMs: uint64(ttl.Milliseconds()),
		}); err != nil {
			t.Fatal(err)
		}
		if expired, err = m.watchAs(t, ttl.String()); err == nil {
			break
		}
		if ttl > waitLimit {
			t.Fatal(err)
		}
	}
	eventually(t, "the token expires", func() bool {
		_, err := m.cluster().Status(with(t, ttl.String()), &metasrvpb.StatusRequest{})
		return refusalOf(err).Reason == "UNAUTHENTICATED"
	})

	if _, err := m.store().Put(with(t, testBootstrap), &metasrvpb.PutRequest{Key: []byte("k"), Value: []byte("v")}); err != nil {
		t.Fatal(err)
	}
	for want, watch := range map[string]grpc.ServerStreamingClient[metasrvpb.WatchResponse]{"was revoked": revoked, "has expired": expired} {
		message, err := watch.Recv()
		wantRefusal(t, err, refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, %v; want %q", message, err, want)
		}
	}
}
