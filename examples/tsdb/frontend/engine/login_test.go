package engine

import (
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestOtherProtocolIsDisconnected(t *testing.T) {
	conn, err := net.Dial("tcp", serveAt(t, newMemoryStore()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write([]byte{0x16, 3, 1, 1}); err != nil { // the start of TLS
		t.Fatal(err)
	}
	if _, err := io.ReadAll(conn); err != nil {
		t.Errorf("the server keeps the connection: %v", err)
	}
}

func TestTooManyConnections(t *testing.T) {
	addr := serveWithLimits(t, newMemoryStore(), StatementLimits{MaxMemory: 128 << 10})
	first := open(t, addr)
	exec(t, first, "SELECT 1")
	execFails(t, open(t, addr), "SELECT 1", "1040 (08004)")
	exec(t, first, "SELECT 1")
}

// exhaustedListener has no file descriptor for its first two calls.
type exhaustedListener struct {
	net.Listener
	calls int
}

func (l *exhaustedListener) Accept() (net.Conn, error) {
	if l.calls++; l.calls <= 2 {
		return nil, &net.OpError{Op: "accept", Err: os.NewSyscallError("accept", syscall.EMFILE)}
	}
	return &net.TCPConn{}, nil
}

func TestAcceptWithoutFileDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := (retryingListener{&exhaustedListener{}}).Accept(); err != nil {
			t.Error(err)
		}
	})
}
