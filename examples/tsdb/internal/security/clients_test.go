package security

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/client"
)

// The clients of a frontend need no certificate, unless there is a CA for them. Health checks never
// need one.
func TestClientsOfAFrontend(t *testing.T) {
	ca, others := certstest.New(t), certstest.New(t)
	files, app := ca.Node("f", Frontend), others.Client("app", "reader")
	anyone := client.TLSFiles{TrustedCA: files.TrustedCA}
	app.TrustedCA = files.TrustedCA
	for _, test := range []struct {
		name          string
		config        Config
		files         client.TLSFiles
		write, health int
		tlsRequired   bool
	}{
		{"anyone", Config{}, anyone, 200, 200, true},
		{"anyone, but a CA is demanded", Config{ClientCA: others.Client("x", "reader").TrustedCA}, anyone, 403, 200, true},
		{"a known client", Config{ClientCA: others.Client("x", "reader").TrustedCA}, app, 200, 200, true},
		{"plaintext", Config{}, client.TLSFiles{}, 400, 400, true},
		{"plaintext while switching", Config{AllowPlaintext: true}, client.TLSFiles{}, 200, 200, false},
		{"TLS while switching", Config{AllowPlaintext: true}, anyone, 200, 200, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			test.config.Role, test.config.Files = Frontend, files
			n, err := Open(test.config)
			if err != nil {
				t.Fatal(err)
			}
			if config, required := n.MySQLTLSConfig(); config == nil || required != test.tlsRequired {
				t.Errorf("MySQL: %v, required %t", config, required)
			}
			if protected := n.CheckClientCertRequired() == nil; protected != (test.config.ClientCA != "") {
				t.Errorf("protected: %t", protected)
			}
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok") })}
			served := make(chan error, 1)
			go func() { served <- n.ServeHTTP(server, l, "/health") }()
			defer func() {
				_ = server.Close()
				<-served
			}()
			for path, want := range map[string]int{"/write": test.write, "/health": test.health} {
				if got := get(t, l.Addr().String(), path, test.files); got != want {
					t.Errorf("%s: status %d, want %d", path, got, want)
				}
			}
		})
	}
	if _, err := Open(Config{Role: Frontend, Files: ca.Client("old", Frontend), ClientCA: files.TrustedCA}); err == nil || !strings.Contains(err.Error(), "is for clients only") {
		t.Errorf("a CA for clients without a certificate that serves: %v", err)
	}
}

// get returns the status of a response. Without files, the request is plaintext.
func get(t *testing.T, addr, path string, files client.TLSFiles) int {
	t.Helper()
	config, err := FrontendClientTLS(addr, files)
	if err != nil {
		t.Fatal(err)
	}
	scheme := "http://"
	if config != nil {
		scheme = "https://"
	}
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	resp, err := c.Get(scheme + addr + path)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

// MySQLTLSConfig clients must show a certificate during the handshake, unless they could use
// plaintext.
func TestMySQLCertificate(t *testing.T) {
	ca := certstest.New(t)
	files := ca.Node("f", Frontend)
	app, anyone := ca.Client("app", "reader"), client.TLSFiles{TrustedCA: files.TrustedCA}
	for _, test := range []struct {
		allowPlaintext bool
		files          client.TLSFiles
		want           string
	}{
		{false, app, ""},
		{false, anyone, "certificate required"},
		{true, app, ""},
		{true, anyone, ""},
	} {
		n, err := Open(Config{Role: Frontend, Files: files, ClientCA: files.TrustedCA, AllowPlaintext: test.allowPlaintext})
		if err != nil {
			t.Fatal(err)
		}
		config, _ := n.MySQLTLSConfig()
		near, far := net.Pipe()
		go func() {
			conn := tls.Server(far, config)
			if conn.Handshake() == nil {
				_, _ = io.WriteString(conn, "x")
			}
			_ = far.Close()
		}()
		asks, err := FrontendClientTLS("127.0.0.1:1", test.files)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.ReadFull(tls.Client(near, asks), make([]byte, 1))
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("plaintext allowed %t: %v, want %q", test.allowPlaintext, err, test.want)
		}
		_ = near.Close()
	}
}

// A MySQLTLSConfig client says why the frontend has refused its certificate.
func TestMySQLClientSaysWhyItIsRefused(t *testing.T) {
	ca := certstest.New(t)
	files, foreign := ca.Node("f", Frontend), certstest.New(t).Client("app", "reader")
	foreign.TrustedCA = files.TrustedCA
	n, err := Open(Config{Role: Frontend, Files: files, ClientCA: files.TrustedCA})
	if err != nil {
		t.Fatal(err)
	}
	config, _ := n.MySQLTLSConfig()
	for want, files := range map[string]client.TLSFiles{
		"certificate required":          {TrustedCA: files.TrustedCA},
		"expired certificate":           ca.Expired("app", "reader"),
		"unknown certificate authority": foreign,
	} {
		connector, err := NewMySQLConnector(greetOnce(t, config), "public", files)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := connector.Connect(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// greetOnce starts a MySQLTLSConfig server that serves one client up to the TLS handshake. It
// returns the address.
func greetOnce(t *testing.T, config *tls.Config) string {
	t.Helper()
	const (
		// The first line has the protocol, the version, the id of the connection, a salt, and the
		// capabilities 4.1 and TLS. The second has 16 unused bytes, and the rest of the salt.
		greeting = "\x0a" + "8\x00" + "\x01\x00\x00\x00" + "saltsalt\x00" + "\x00\x0a" +
			"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "saltsaltsalt\x00"
		// sslRequestBytes is the size of the packet with which a client switches to TLS.
		sslRequestBytes = 36
	)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		defer context.AfterFunc(t.Context(), func() { _ = conn.Close() })()
		_, _ = conn.Write(append([]byte{byte(len(greeting)), 0, 0, 0}, greeting...))
		_, _ = io.CopyN(io.Discard, conn, sslRequestBytes)
		if tls.Server(conn, config).Handshake() != nil {
			_, _ = io.Copy(io.Discard, conn) // a reset could overtake the alert
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-ended
	})
	return l.Addr().String()
}
