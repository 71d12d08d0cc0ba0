package server

import (
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The owner of a revoked certificate is refused on open connections, and can't open new ones.
func TestRevokedClientCertificate(t *testing.T) {
	t.Parallel()
	ca := certstest.New(t)
	alice, bob := ca.Client("alice", "reader"), ca.Client("bob", "reader")
	m := startLeader(t, func(c *Config) {
		c.TLS, c.Auth = ca.Member("m1"), true
		c.TLS.CRL = ca.Revoke()
	})
	connect := func(files certs.Files) func() error {
		conn, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(rpc.Client(certstest.Open(t, files))))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return func() error {
			_, err := metasrvpb.NewClusterClient(conn).Status(timeout(t), &metasrvpb.StatusRequest{})
			return err
		}
	}
	aliceAsks, bobAsks := connect(alice), connect(bob)
	for _, ask := range []func() error{aliceAsks, bobAsks} {
		if err := ask(); err != nil {
			t.Fatal(err)
		}
	}
	ca.Revoke(alice)
	eventually(t, "an open connection is refused", func() bool { return aliceAsks() != nil })
	wantRefusal(t, aliceAsks(), refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
	if err := connect(alice)(); refusalOf(err).Code != codes.Unavailable {
		t.Errorf("a new connection: %v", err)
	}
	if err := bobAsks(); err != nil {
		t.Errorf("another client: %v", err)
	}
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: certstest.Open(t, alice).Client("")}}
	if resp, err := web.Get("https://" + m.HTTPAddr() + "/metrics"); err == nil {
		_ = resp.Body.Close()
		t.Error("the HTTP port accepts the certificate")
	} else if !strings.Contains(err.Error(), "certificate") {
		t.Errorf("the HTTP port fails for another reason: %v", err)
	}
}
