package main

import (
	"io"
	"net"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// The process goes on after its restore, and doesn't tell systemd that it stops.
func TestRestoreAtStartKeepsTheProcess(t *testing.T) {
	suite.E2E(t)
	path := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(time.Minute))
	t.Setenv("NOTIFY_SOCKET", path)
	p := startProcess(t, "server", "--member-id", "m1", "--data-dir", t.TempDir(), "--initial-cluster-state", "auto",
		"--restore-from", "datanodes", "--expect-cluster-id", "7", "--backup-to", t.TempDir(),
		"--grpc-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0")
	go io.Copy(io.Discard, p.pipe.(io.Reader)) // otherwise the log fills the pipe
	for _, start := range []string{"empty", "restored"} {
		message := make([]byte, 100)
		if n, err := socket.Read(message); err != nil || string(message[:n]) != "READY=1" {
			t.Fatalf("systemd got %q from the %s member: %v", message, start, err)
		}
	}
	p.signal(syscall.SIGTERM)
	if err := p.Wait(); err != nil {
		t.Error(err)
	}
}
