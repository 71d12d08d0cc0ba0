package certs_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/issue"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// serve accepts connections on loopback, and sends back what it reads.
func serve(t *testing.T, wrap func(net.Conn) net.Conn) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				served := wrap(conn)
				_, _ = io.Copy(struct{ io.Writer }{served}, struct{ io.Reader }{served})
			}()
		}
	}()
	return l.Addr().String()
}

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}

// echo sends a line and returns the response. It also returns the name in the server's certificate.
func echo(ctx context.Context, d certs.Dialer, addr string) (response, name string, err error) {
	d.Dial = dialTCP
	conn, err := d.DialContext(ctx, addr)
	if err != nil {
		return "", "", err
	}
	defer conn.Close()
	if _, err := conn.Write([]byte("hello")); err != nil {
		return "", "", err
	}
	got := make([]byte, 5)
	if _, err := io.ReadFull(conn, got); err != nil {
		return "", "", err
	}
	if encrypted, is := conn.(interface{ ConnectionState() tls.ConnectionState }); is {
		name = encrypted.ConnectionState().PeerCertificates[0].Subject.CommonName
	}
	return string(got), name, nil
}

func refuse(net.Conn) error { return certs.ErrPlaintext }

func TestConnections(t *testing.T) {
	ca, other := certstest.New(t), certstest.New(t)
	m1 := certstest.Open(t, ca.Member("m1"))
	strict := serve(t, func(c net.Conn) net.Conn { return certs.Accept(c, m1.Server, refuse) })
	both := serve(t, func(c net.Conn) net.Conn { return certs.Accept(c, m1.Server, nil) })
	// Like a member without TLS, the server closes connections of unknown protocols.
	plain := serve(t, func(c net.Conn) net.Conn {
		conn, encrypted, err := certs.Peek(c)
		if err != nil || encrypted {
			_ = c.Close()
			return c
		}
		return conn
	})
	speaks := serve(t, func(c net.Conn) net.Conn {
		_, _ = io.WriteString(c, "HTTP/1.1 400 Bad Request\r\n\r\n")
		return c
	})
	client, foreign := ca.Client("c", "admin"), other.Client("c", "admin")
	for _, test := range []struct {
		name, addr  string
		files       certs.Files
		alsoPlain   bool
		server, err string
	}{
		{"encrypted", strict, client, false, "m1", ""},
		{"encrypted, either is accepted", both, client, false, "m1", ""},
		{"either, encrypted", strict, client, true, "m1", ""},
		{"either, plaintext", plain, client, true, "", ""},
		{"no certificate", strict, certs.Files{TrustedCA: client.TrustedCA}, false, "", "certificate required"},
		{"certificate of another CA", strict, certs.Files{Cert: foreign.Cert, Key: foreign.Key, TrustedCA: client.TrustedCA}, false, "", "unknown certificate authority"},
		{"server of another CA", strict, foreign, false, "", "unknown authority"},
		{"server of another CA, either", strict, foreign, true, "", "unknown authority"},
		{"server without TLS", plain, client, false, "", "not encrypted: the server closed"},
		{"server without TLS that speaks first", speaks, client, false, "", "not encrypted: the server has no TLS"},
	} {
		t.Run(test.name, func(t *testing.T) {
			d := certs.Dialer{Store: certstest.Open(t, test.files), AllowPlaintext: test.alsoPlain}
			response, name, err := echo(t.Context(), d, test.addr)
			switch {
			case test.err != "" && (err == nil || !strings.Contains(err.Error(), test.err)):
				t.Errorf("error %v, want %q", err, test.err)
			case test.err == "" && (err != nil || response != "hello" || name != test.server):
				t.Errorf("response %q of %q, error %v", response, name, err)
			}
		})
	}
	conn, err := dialTCP(t.Context(), both)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte("plain")); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 5)
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != "plain" {
		t.Errorf("plaintext got %q, %v", got, err)
	}
}

// Changed files count for the next connection. While a certificate and its key don't match, the
// earlier ones stay in use.
func TestFilesAreReadAgain(t *testing.T) {
	first, second := certstest.New(t), certstest.New(t)
	files, next := first.Member("before"), second.Member("after")
	var log bytes.Buffer
	store, err := certs.Open(files, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	addr := serve(t, func(c net.Conn) net.Conn { return certs.Accept(c, store.Server, refuse) })
	served := func(client certs.Files) string {
		t.Helper()
		_, name, err := echo(t.Context(), certs.Dialer{Store: certstest.Open(t, client)}, addr)
		if err != nil {
			t.Fatal(err)
		}
		return name
	}
	old, renewed := first.Client("c", "admin"), second.Client("c", "admin")
	certstest.Copy(t, files.Cert, next.Cert)
	if got := served(old); got != "before" {
		t.Errorf("with a certificate that doesn't match its key, the server is %q", got)
	}
	certstest.Copy(t, files.Key, next.Key)
	certstest.Copy(t, files.TrustedCA, next.TrustedCA)
	if got := served(renewed); got != "after" {
		t.Errorf("with all files changed, the server is %q", got)
	}
	if text := log.String(); !strings.Contains(text, "can't be used yet") || !strings.Contains(text, "read the changed") {
		t.Errorf("logged %s", text)
	}
}

func TestOpenNamesTheWrongFile(t *testing.T) {
	ca := certstest.New(t)
	good, other := ca.Member("m1"), ca.Member("m2")
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		files certs.Files
		want  string
	}{
		{certs.Files{Cert: good.Cert}, "needed together"},
		{certs.Files{Cert: good.Cert, Key: empty + "2"}, empty + "2"},
		{certs.Files{Cert: good.Cert, Key: other.Key}, other.Key},
		{certs.Files{TrustedCA: empty}, empty + " has no certificate"},
	} {
		if _, err := certs.Open(test.files, nil); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: %v, want %q", test.files, err, test.want)
		}
	}
}

// The log says that the local certificate has expired, because others only refuse it. It says so
// once an hour, until the certificate is renewed.
func TestExpiredCertificateIsLogged(t *testing.T) {
	ca := certstest.New(t)
	var log bytes.Buffer
	files := ca.Expired("m1", "admin")
	store, err := certs.Open(files, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	store.Server()
	store.Server()
	if text := log.String(); strings.Count(text, "this certificate has expired") != 1 || !strings.Contains(text, files.Cert) {
		t.Errorf("logged %s", text)
	}
	log.Reset()
	ca.Client("m1", "admin") // renews the files
	store.Server()
	if text := log.String(); strings.Contains(text, "expired") || !strings.Contains(text, "read the changed") {
		t.Errorf("after the renewal, logged %s", text)
	}
}

// A chain expires with its earliest certificate. A set of CAs expires with its latest one.
func TestValidity(t *testing.T) {
	pairs := map[string]issue.Pair{}
	var latest *issue.CA
	for name, valid := range map[string]time.Duration{"short": time.Hour, "long": 48 * time.Hour} {
		ca, err := issue.NewCA(name, valid)
		if err != nil {
			t.Fatal(err)
		}
		if pairs[name] = ca.Pair; name == "long" {
			latest = ca
		}
	}
	member, err := latest.Member("m1", []string{"127.0.0.1"}, 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	write := func(name string, parts ...[]byte) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, bytes.Join(parts, nil), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	key, cas := write("key", member.Key), write("cas", pairs["long"].Cert, pairs["short"].Cert)
	in := func(at time.Time) time.Duration { return time.Until(at).Round(time.Hour) }
	own, ca := certstest.Open(t, certs.Files{Cert: write("cert", member.Cert), Key: key, TrustedCA: cas}).Validity()
	if in(own.Until) != 24*time.Hour || in(ca.Until) != 48*time.Hour || !own.From.Before(time.Now()) {
		t.Errorf("the certificate is valid from %s to %s, the CAs until %s", own.From, own.Until, ca.Until)
	}
	chain := write("chain", member.Cert, pairs["short"].Cert)
	if own, ca = certstest.Open(t, certs.Files{Cert: chain, Key: key}).Validity(); in(own.Until) != time.Hour || !ca.Until.IsZero() {
		t.Errorf("a chain ends at %s, no CA at %s", own.Until, ca.Until)
	}
}

// An intermediate in the file of the trusted CAs is not hidden by a root that ends later.
func TestValidityOfTrustedIntermediate(t *testing.T) {
	ca := certstest.NewExternalCA(t, "root").Intermediate("issuing", 24*time.Hour)
	files := ca.Sign(certstest.CertTemplate("m1", "member", certstest.Year))
	certstest.Write(t, files.TrustedCA, ca.PEM())
	if _, cas := certstest.Open(t, files).Validity(); !cas.ExpiresSoon(time.Now()) {
		t.Errorf("the CAs end at %s", cas.Until)
	}
}

func TestFilesSavedOnWindows(t *testing.T) {
	files := certstest.New(t).Member("m1")
	for _, path := range []string{files.Cert, files.Key, files.TrustedCA} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		certstest.Write(t, path, []byte("\ufeff"+strings.ReplaceAll(string(text), "\n", "\r\n")))
	}
	if s := certstest.Open(t, files); certs.NameOf(s.Certificate()) != "m1" || len(s.CAs()) != 1 {
		t.Errorf("read %s and %d CAs", certs.Describe(s.Certificate()), len(s.CAs()))
	}
}

// Neither a change that was rolled back nor an interrupted copy changes the trusted CAs.
func TestFailedChangeOfTheCAs(t *testing.T) {
	files, other := certstest.New(t).Member("m1"), certstest.NewExternalCA(t, "other").PEM()
	store := certstest.Open(t, files)
	want := func(name string) {
		t.Helper()
		if cas := store.CAs(); len(cas) != 1 || certs.NameOf(cas[0]) != name {
			t.Errorf("trusts the %s, want only %q", certs.Describe(cas[0]), name)
		}
	}
	rename := func(from, to string) {
		if err := errors.Join(os.Rename(files.Key+from, files.Key+to), os.Rename(files.TrustedCA+from, files.TrustedCA+to)); err != nil {
			t.Fatal(err)
		}
	}
	rename("", ".bak")
	certstest.Write(t, files.TrustedCA, other)
	want("other")
	rename(".bak", "")
	want("test")
	certstest.Write(t, files.TrustedCA, slices.Concat(other, other[:100]))
	want("test")
}
