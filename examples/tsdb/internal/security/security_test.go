package security

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// open returns the security of a datanode on loopback. Without files, it is nil.
func open(t *testing.T, files client.TLSFiles, allowPlaintext bool) *Node {
	t.Helper()
	n, err := Open(Config{Role: Datanode, Node: 7, Host: "127.0.0.1", Files: files, AllowPlaintext: allowPlaintext})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// serve starts a gRPC server with the options of a datanode.
func serve(t *testing.T, n *Node) (addr string) {
	t.Helper()
	s := grpc.NewServer(n.ServerOptions()...)
	healthpb.RegisterHealthServer(s, health.NewServer())
	return certstest.Serve(t, s)
}

// call calls a datanode once, and begins a stream.
func call(t *testing.T, n *Node, addr string) error {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr, n.DialOptions()...)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := healthpb.NewHealthClient(conn)
	_, err = c.Check(t.Context(), &healthpb.HealthCheckRequest{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, streamErr := c.Watch(ctx, &healthpb.HealthCheckRequest{})
	if streamErr == nil {
		_, streamErr = stream.Recv()
	}
	if (err == nil) != (streamErr == nil) {
		t.Errorf("a call returns %v, but a stream %v", err, streamErr)
	}
	return err
}

// Nodes can communicate at each step of a switch to TLS. If a step is skipped, the error names the
// misconfigured side.
func TestSteps(t *testing.T) {
	ca := certstest.New(t)
	full, forMetasrv := ca.Node("full", Datanode), ca.Client("for-metasrv", Datanode)
	none := open(t, client.TLSFiles{}, false)
	earlier, switching, done := open(t, forMetasrv, false), open(t, full, true), open(t, full, false)
	for _, test := range []struct {
		name     string
		from, to *Node
		want     string
	}{
		{"none to none", none, none, ""},
		{"none to earlier", none, earlier, ""},
		{"none to switching", none, switching, ""},
		{"none to done", none, done, "if that datanode uses TLS, this process needs --cacert"},
		{"earlier to none", earlier, none, ""},
		{"earlier to earlier", earlier, earlier, ""},
		{"earlier to done", earlier, done, ""},
		{"switching to none", switching, none, ""},
		{"switching to earlier", switching, earlier, ""},
		{"switching to switching", switching, switching, ""},
		{"switching to done", switching, done, ""},
		{"done to none", done, none, "Start that datanode with a certificate that can serve"},
		{"done to earlier", done, earlier, "Start that datanode with a certificate that can serve"},
		{"done to switching", done, switching, ""},
		{"done to done", done, done, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			err := call(t, test.from, serve(t, test.to))
			if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
				t.Errorf("%v, want %q", err, test.want)
			}
		})
	}
}

// A datanode accepts only certain roles, and only from its CA. Each refusal says what is wrong.
func TestCallers(t *testing.T) {
	ca := certstest.New(t)
	own := ca.Node("dn", Datanode)
	addr := serve(t, open(t, own, false))
	foreign := certstest.New(t).Client("f", Frontend)
	foreign.TrustedCA = own.TrustedCA
	for _, test := range []struct {
		name  string
		files client.TLSFiles
		want  string
	}{
		{"frontend", ca.Client("f", Frontend), ""},
		{"admin", ca.Client("a", "admin"), ""},
		{"reader", ca.Client("r", "reader"), "r (reader) may not call a datanode, which needs one of the roles frontend, datanode, admin"},
		{"operator", ca.Client("o", "operator"), "o (operator) may not call"},
		{"member", ca.Member("m1"), "m1 (member) may not call"},
		{"no certificate", client.TLSFiles{TrustedCA: own.TrustedCA}, "; this process needs --cert and --key"},
		{"another CA", foreign, "unknown certificate authority"},
		{"expired", ca.Expired("e", Frontend), "expired certificate"},
	} {
		t.Run(test.name, func(t *testing.T) {
			err := call(t, open(t, test.files, false), addr)
			if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
				t.Errorf("%v, want %q", err, test.want)
			}
		})
	}
	// A frontend or a member can't take the place of a datanode.
	for _, files := range []client.TLSFiles{ca.Node("f", Frontend), ca.Member("m1")} {
		l, err := tls.Listen("tcp", "127.0.0.1:0", certstest.Open(t, client.TLSFiles{Cert: files.Cert, Key: files.Key}).Server())
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				_ = conn.(*tls.Conn).Handshake()
				_ = conn.Close()
			}
		}()
		if err := call(t, open(t, own, false), l.Addr().String()); err == nil || !strings.Contains(err.Error(), "needs the role datanode") {
			t.Errorf("with %s: %v", files.Cert, err)
		}
		_ = l.Close()
	}
}

// The error for an invalid server certificate has the command that creates a valid one. With a
// client certificate, the node serves plaintext.
func TestCertificatesThatCantServe(t *testing.T) {
	ca := certstest.New(t)
	member := ca.Node("dn7", Datanode)
	_, err := Open(Config{Role: Datanode, Node: 7, Host: "10.0.0.7", Files: member})
	if want := "metactl cert create-client dn7 --role datanode --host 10.0.0.7 --renew"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("for another host: %v, want %q", err, want)
	}
	for _, test := range []struct {
		files client.TLSFiles
		want  string
	}{
		{ca.Client("dn8", Datanode), "is for clients only; create one that also serves: metactl cert create-client dn8 --role datanode --host 127.0.0.1 --renew"},
		{ca.Node("f", Frontend), "names the role frontend; it needs the role datanode; create one: metactl cert create-client datanode-7 --role datanode --node 7 --host 127.0.0.1"},
		{client.TLSFiles{TrustedCA: member.TrustedCA}, "there is no --cert"},
		{client.TLSFiles{Cert: member.Cert, Key: member.Key}, "there is no --cacert"},
		{client.TLSFiles{}, "use --cacert, --cert and --key"},
	} {
		if err := open(t, test.files, false).CheckClientCertRequired(); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%v, want %q", err, test.want)
		}
	}
	if err := open(t, member, false).CheckClientCertRequired(); err != nil {
		t.Error(err)
	}
	for _, c := range []Config{{AllowPlaintext: true}, {ClientCA: member.TrustedCA}} {
		if _, err := Open(c); err == nil || !strings.Contains(err.Error(), "there is no certificate") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// The log has one line about an expired certificate, whether or not the node can serve with it.
func TestExpiredCertificateIsLoggedOnce(t *testing.T) {
	ca := certstest.New(t)
	for _, role := range []string{Datanode, "reader"} { // a reader can't serve
		var log bytes.Buffer
		if _, err := Open(Config{Role: Datanode, Files: ca.Expired("dn", role), Logger: slog.New(slog.NewTextHandler(&log, nil))}); err != nil {
			t.Fatal(err)
		}
		if text := log.String(); strings.Count(text, "this certificate has expired") != 1 {
			t.Errorf("role %s: logged %s", role, text)
		}
	}
}

// The next connection uses a renewed certificate, unless that certificate isn't valid for a server.
func TestRenewal(t *testing.T) {
	ca, later := certstest.New(t), certstest.New(t)
	files := ca.Node("dn", Datanode)
	var log bytes.Buffer
	n, err := Open(Config{Role: Datanode, Host: "127.0.0.1", Files: files, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	addr := serve(t, n)
	replace := func(next client.TLSFiles) {
		t.Helper()
		for to, from := range map[string]string{files.Cert: next.Cert, files.Key: next.Key, files.TrustedCA: next.TrustedCA} {
			certstest.Copy(t, to, from)
		}
	}
	old := open(t, ca.Client("f", Frontend), false)
	replace(ca.Client("for-metasrv", Datanode))
	if err := call(t, old, addr); err != nil {
		t.Errorf("after a renewal that can't serve: %v", err)
	}
	if !strings.Contains(log.String(), "the earlier ones stay in use") || !strings.Contains(log.String(), "--host 127.0.0.1") {
		t.Errorf("logged %s", &log)
	}
	replace(later.Node("dn", Datanode))
	if err := call(t, open(t, later.Client("f", Frontend), false), addr); err != nil {
		t.Errorf("after the renewal: %v", err)
	}
}
