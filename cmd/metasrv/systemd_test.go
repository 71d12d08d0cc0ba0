package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// systemd learns that a member has started, that it is alive, and that it stops.
func TestSystemdIsTold(t *testing.T) {
	suite.E2E(t)
	path := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "30000")
	p := startProcess(t, "server", "--member-id", "m1", "--data-dir", t.TempDir(), "--initial-cluster-state", "new",
		"--grpc-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0")
	go func() { _, _ = io.Copy(io.Discard, p.pipe.(io.Reader)) }() // otherwise the log fills the pipe
	received := func() string {
		t.Helper()
		message := make([]byte, 100)
		n, err := socket.Read(message)
		if err != nil {
			t.Fatal(err)
		}
		return string(message[:n])
	}
	for _, want := range []string{"READY=1", "WATCHDOG=1", "WATCHDOG=1"} {
		if got := received(); got != want {
			t.Errorf("systemd got %s, want %s", got, want)
		}
	}
	p.signal(syscall.SIGTERM)
	for message := ""; message != "STOPPING=1"; {
		if message = received(); message != "STOPPING=1" && message != "WATCHDOG=1" {
			t.Fatalf("systemd got %s", message)
		}
	}
	if err := p.Wait(); err != nil {
		t.Error(err)
	}
}

// The command of the systemd unit exists.
func TestSystemdUnit(t *testing.T) {
	unit, err := os.ReadFile("../../deploy/systemd/metasrv.service")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(unit), "\nExecStart=/usr/bin/metasrv ")
	line, _, _ := strings.Cut(rest, "\n")
	cmd, args, err := newCommand(io.Discard, io.Discard).Find(strings.Fields(line))
	if err != nil || cmd.Name() != "server" {
		t.Fatalf("%q is the command %s, %v", line, cmd.Name(), err)
	}
	if err := cmd.ParseFlags(args); err != nil || cmd.Flags().Lookup("config").Value.String() != "/etc/metasrv/metasrv.toml" {
		t.Errorf("%q: %v", line, err)
	}
	for _, want := range []string{"Type=notify", "WatchdogSec=60", fmt.Sprintf("RestartPreventExitStatus=%d", exitNoRestart)} {
		if !strings.Contains(string(unit), "\n"+want+"\n") {
			t.Errorf("the unit lacks %s", want)
		}
	}
}

// SIGHUP has no result, so systemctl reload must check the member's file first to report a fault.
func TestReloadChecksTheConfiguration(t *testing.T) {
	unit, err := os.ReadFile("../../deploy/systemd/metasrv.service")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(unit), " server --config ")
	file, _, _ := strings.Cut(rest, "\n")
	_, rest, _ = strings.Cut(string(unit), "\nExecReload=")
	if first, _, _ := strings.Cut(rest, "\n"); first != "/usr/bin/metasrv config check "+file {
		t.Errorf("a reload begins with %q, and doesn't check %s", first, file)
	}
}
