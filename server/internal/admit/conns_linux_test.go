package admit

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// The kernel must end the connection of a client that has vanished, even while only a response is
// being sent.
func TestConnectionsEndWithoutAcknowledgements(t *testing.T) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	client, err := net.Dial("tcp", port.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	conn, err := new(ConnTracker).Track(port).Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	raw, err := conn.(*Conn).Conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var limit int
	if failed := raw.Control(func(fd uintptr) {
		limit, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
	}); failed != nil || err != nil {
		t.Fatal(failed, err)
	}
	if int64(limit) != ClientAckTimeout.Milliseconds() {
		t.Errorf("data may stay unacknowledged for %d ms, want %s", limit, ClientAckTimeout)
	}
}
