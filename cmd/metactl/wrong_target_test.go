package main

import (
	"bytes"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/issue"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
)

// runApp runs a command like a user. It returns the output, the error output and the exit code.
func runApp(t *testing.T, args ...string) (out, says string, code int) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code = run(t.Context(), ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: &stdout, Err: &stderr}), args, os.Getenv)
	return stdout.String(), stderr.String(), code
}

// A snapshot replaces the file with its name. It must not replace a device or a pipe.
func TestSnapshotReplacesRegularFilesOnly(t *testing.T) {
	dir := t.TempDir()
	pipe, link := filepath.Join(dir, "pipe"), filepath.Join(dir, "link")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(pipe, link); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{pipe: "is not a regular file", link: "is not a regular file", dir: "is a folder"} {
		if _, says, code := runApp(t, "snapshot", "save", path, "--endpoints", "127.0.0.1:1"); code != failure.ExitUsage || !strings.Contains(says, want) {
			t.Errorf("%s: exit code %d, says %q, want %q", path, code, says, want)
		}
	}
}

// startOtherPort starts a server that doesn't speak gRPC, such as the HTTP port of a member. It
// returns its address.
func startOtherPort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-ended
	})
	return l.Addr().String()
}

// If the port is not the gRPC port, the error says so. It says nothing about the cluster, which was
// not found.
func TestStatusAtAnotherPort(t *testing.T) {
	out, says, code := runApp(t, "status", "--endpoints", startOtherPort(t))
	if code != failure.ExitFailed || !strings.Contains(says, "no metasrv responded") || strings.Contains(out+says, probe.MsgNoLeader) {
		t.Errorf("exit code %d, prints %q, says %q", code, out, says)
	}
}

// With TLS, the HTTP and the raft port complete the handshake, but don't agree on HTTP/2.
func TestStatusAtAnotherEncryptedPort(t *testing.T) {
	files := certstest.New(t).Member("m1")
	other := httptest.NewUnstartedServer(http.NotFoundHandler())
	other.Listener = tls.NewListener(other.Listener, certstest.Open(t, files).ServerWithOptionalClientCert())
	other.Config.ErrorLog = log.New(io.Discard, "", 0)
	other.Start()
	defer other.Close()
	_, says, code := runApp(t, "status", "--cacert", files.TrustedCA, "--endpoints", other.Listener.Addr().String(), "--timeout", "1m")
	if code != failure.ExitFailed || !strings.Contains(says, "is it the HTTP or the raft port") {
		t.Errorf("exit code %d, says %q", code, says)
	}
}

// The certificates of the members are not for the name of the metasrv leader, but for its address.
// So the leader is asked there, and the cluster works.
func TestStatusAtANameWithoutCertificate(t *testing.T) {
	ca, err := issue.NewCA("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Member("m1", []string{"127.0.0.1", "m1.example"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	trusted := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(trusted, ca.Cert, 0o600); err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, "healthy", grpc.Creds(credentials.NewServerTLSFromCert(&cert)))
	defer c.stop()
	_, port, _ := net.SplitHostPort(c.members[0].addr)
	out, says, code := runApp(t, "status", "--cacert", trusted, "--endpoints", "localhost:"+port+","+c.members[1].addr)
	if code != failure.ExitDegraded || !strings.Contains(says, "localhost:"+port+" has a certificate for other addresses") {
		t.Errorf("exit code %d, prints %q, says %q", code, out, says)
	}
}

// To add a member again changes nothing. If the member votes already, the output must not say that
// it is new and needs an empty folder.
func TestAddingAVoterSaysThatItVotes(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	for id, want := range map[string]string{"m2": "is a voter of the cluster already", "m9": "Start it with an empty folder"} {
		out, says, code := runApp(t, "member", "add", id, "--raft-addr", "10.0.0.9:3003", "--endpoints", c.members[0].addr)
		if code != 0 || !strings.Contains(out, want) || strings.Contains(out, "empty folder") != (id == "m9") {
			t.Errorf("%s: exit code %d, prints %q, says %q", id, code, out, says)
		}
	}
}

// Before a snapshot file is replaced, the user is asked, but a script is not.
func TestSnapshotOverwriteIsConfirmed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "backup.snap")
	if err := os.WriteFile(path, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		typed string
		args  []string
		asks  bool
		want  string
	}{
		{"no", nil, true, "was not replaced"},
		{"yes", nil, true, "no metasrv responded"},
		{"", []string{"--yes"}, false, "no metasrv responded"},
	} {
		var says bytes.Buffer
		env := ctltest.NewEnv(ctl.Streams{In: strings.NewReader(test.typed + "\n"), Interactive: true, Out: &bytes.Buffer{}, Err: &says})
		code := run(t.Context(), env, append([]string{"snapshot", "save", path, "--endpoints", "127.0.0.1:1"}, test.args...), os.Getenv)
		if code != failure.ExitFailed || !strings.Contains(says.String(), test.want) || strings.Contains(says.String(), "Type yes") != test.asks {
			t.Errorf("typed %q %v: exit code %d, says %q, want %q", test.typed, test.args, code, says.String(), test.want)
		}
	}
	if _, says, _ := runApp(t, "snapshot", "save", path, "--endpoints", "127.0.0.1:1"); strings.Contains(says, "Type yes") {
		t.Errorf("a script is asked: %q", says)
	}
	if left, err := os.ReadFile(path); err != nil || string(left) != "precious" {
		t.Errorf("the file holds %q, %v", left, err)
	}
}
