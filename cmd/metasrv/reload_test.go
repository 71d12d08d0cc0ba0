package main

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// SIGHUP changes the log level, limits and certificates. The command line wins over the file, and a
// faulty file changes nothing.
func TestReload(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	dir := t.TempDir()
	ca := certstest.New(t)
	file := filepath.Join(dir, "metasrv.toml")
	write := func(files certs.Files, more string) {
		t.Helper()
		text := fmt.Sprintf(`
member-id = "m1"
data-dir = %q
initial-cluster-state = "new"
grpc-addr = "127.0.0.1:0"
raft-addr = "127.0.0.1:0"
http-addr = "127.0.0.1:0"
cert-file = %q
key-file = %q
%s
`, filepath.Join(dir, "data"), files.Cert, files.Key, more)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	before, after := ca.Member("before"), ca.Member("after")
	write(before, "")
	p := startProcess(t, "server", "--config", file, "--shutdown-timeout", "1m")
	addr := regexp.MustCompile(`http_addr=(\S+)`).FindStringSubmatch(p.until("member started"))[1]
	served := func() string {
		t.Helper()
		conn, err := tls.Dial("tcp", addr, certstest.Open(t, certs.Files{TrustedCA: before.TrustedCA}).Client("127.0.0.1"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].Subject.CommonName
	}

	write(after, "log-level = \"debug\"\nmin-free-disk = \"1 MiB\"\nshutdown-timeout = \"2s\"\nlog-format = \"json\"")
	p.signal(syscall.SIGHUP)
	line := p.until("read the configuration again")
	for _, want := range []string{"cert-file=" + after.Cert, "min-free-disk=1MiB", "log-level=debug"} {
		if !strings.Contains(line, want) {
			t.Errorf("%s lacks %s", line, want)
		}
	}
	if line := p.until("need a restart"); !strings.HasSuffix(line, "settings=log-format") {
		t.Errorf("%s; want only log-format, because the command line has shutdown-timeout", line)
	}
	write(after, `min-free-disk = "1000 TiB"`)
	p.signal(syscall.SIGHUP)
	p.until("the disk of the data folder is full")
	if got := served(); got != "after" {
		t.Errorf("the certificate is that of %q", got)
	}

	for _, test := range []struct{ more, says string }{
		{"colour = 1", "there is no setting colour"},
		{`down-after = "1s"`, "must be longer than --suspect-after"},
	} {
		write(before, test.more)
		p.signal(syscall.SIGHUP)
		if line := p.until("earlier settings stay"); !strings.Contains(line, test.says) {
			t.Errorf("%s; want %s", line, test.says)
		}
	}
	write(certs.Files{Cert: filepath.Join(dir, "none"), Key: before.Key}, "")
	p.signal(syscall.SIGHUP)
	p.until("earlier settings stay")
	if got := served(); got != "after" {
		t.Errorf("after faulty files, the certificate is that of %q", got)
	}
	p.signal(syscall.SIGTERM)
	for p.log.Scan() {
	}
	if err := p.Wait(); err != nil {
		t.Errorf("the member ended with %v", err)
	}
}
