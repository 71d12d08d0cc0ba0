package server

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// If one of the new files can't be used, the certificates for clients and for members both stay.
func TestReloadChangesAllCertificatesOrNone(t *testing.T) {
	ca := certstest.New(t)
	before, after := ca.Member("before"), ca.Member("after")
	m := startMember(t, func(c *Config) { c.TLS, c.PeerTLS = before, before })
	served := func(want certs.Files) {
		t.Helper()
		got := m.tls.Certs.Server().Certificates[0].Leaf.Subject.CommonName
		if name := certstest.Open(t, want).Server().Certificates[0].Leaf.Subject.CommonName; got != name {
			t.Errorf("the certificate is that of %s, want %s", got, name)
		}
	}
	next := m.cfg
	next.TLS, next.PeerTLS.Cert = after, "missing"
	wrong, _ := errors.AsType[*ConfigError](m.Reload(&next))
	if wrong == nil || wrong.Flag != "peer-cert-file" {
		t.Errorf("a missing certificate: %v", wrong)
	}
	served(before)
	next.PeerTLS = after
	if err := m.Reload(&next); err != nil {
		t.Error(err)
	}
	served(after)
}

// Whether clients need a certificate is decided at the start.
func TestReloadableFiles(t *testing.T) {
	files := certstest.New(t).Member("m1")
	m := startMember(t, func(c *Config) { c.TLS = files })
	next := m.cfg
	next.TLS, next.PeerTLS = certs.Files{Cert: files.Cert, Key: files.Key}, files
	for flag, want := range map[string]bool{
		"cert-file": true, "trusted-ca-file": false, "peer-cert-file": false, "min-free-disk": true, "grpc-addr": false,
	} {
		if got := m.Reloadable(flag, &next); got != want {
			t.Errorf("%s can change: %t, want %t", flag, got, want)
		}
	}
	if err := m.Reload(&next); err != nil || m.tls.Certs.Server().ClientCAs == nil {
		t.Errorf("clients need no certificate any more: %v", err)
	}
}

func TestReloadChangesLimits(t *testing.T) {
	m := startLeader(t, func(c *Config) { c.Limits = Limits{RequestRate: 1} })
	send := func(n int) (err error) {
		for range n {
			if _, err = m.cluster().Status(timeout(t), &metasrvpb.StatusRequest{}); err != nil {
				return err
			}
		}
		return nil
	}
	eventually(t, "a caller is refused", func() bool { return strings.Contains(status.Convert(send(10)).Message(), "--max-request-rate") })
	next := m.cfg
	for _, rate := range []int{10_000, 0} {
		next.Limits.RequestRate = rate
		if err := m.Reload(&next); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the caller is served", func() bool { return send(10) == nil })
	}
	next.Limits.RequestRate = 1
	if err := m.Reload(&next); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the caller is refused again", func() bool { return strings.Contains(status.Convert(send(10)).Message(), "--max-request-rate") })
}

// A change of the number of streams on a connection is for new connections. Open ones go on.
func TestReloadChangesStreamsOfNewConnections(t *testing.T) {
	m := startLeader(t, func(c *Config) { c.Limits.ConcurrentStreams = 1 })
	// second reports whether a request is served in time while a watch is open on the connection.
	second := func(conn *grpc.ClientConn, timeLimit time.Duration) bool {
		ctx, cancel := context.WithCancel(timeout(t))
		defer cancel()
		watch, err := metasrvpb.NewStoreClient(conn).Watch(ctx, &metasrvpb.WatchRequest{Key: []byte("k")})
		if err == nil {
			_, err = watch.Recv()
		}
		if err != nil {
			t.Fatal(err)
		}
		limited, end := context.WithTimeout(ctx, timeLimit)
		defer end()
		_, err = metasrvpb.NewClusterClient(conn).Status(limited, &metasrvpb.StatusRequest{})
		return err == nil
	}
	connect := func() *grpc.ClientConn {
		conn, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	const brief = 100 * time.Millisecond
	if second(m.conn, brief) {
		t.Error("the first connection has two streams")
	}
	next := m.cfg
	for _, streams := range []uint32{100, 0, 1, 2} {
		next.Limits.ConcurrentStreams = streams
		if err := m.Reload(&next); err != nil {
			t.Fatal(err)
		}
		timeLimit := waitLimit
		if streams == 1 {
			timeLimit = brief
		}
		if two := second(connect(), timeLimit); two != (streams != 1) {
			t.Errorf("with a limit of %d streams, a new connection has two: %t", streams, two)
		}
	}
	if second(m.conn, brief) {
		t.Error("the limit of the first connection has changed")
	}
}

func TestReloadAllowedNames(t *testing.T) {
	m := startLeader(t, func(c *Config) {
		c.PeerTLS = certstest.NewExternalCA(t, "ca").Sign(certstest.CertTemplate("m1", "", certstest.Year))
	})
	for _, names := range [][]string{{"m1"}, nil} {
		next := m.cfg
		next.PeerAllowed.CommonNames = names
		if err := m.Reload(&next); err != nil || m.securitySettings().GetPeerIdentity() != (names != nil) {
			t.Errorf("with the names %q: %v, %v", names, m.securitySettings(), err)
		}
	}
}
