package admit

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// limitUnacknowledged makes the kernel end a TCP connection whose data stays unacknowledged for d.
// gRPC sets this option itself only on a plain *net.TCPConn, and Conn is a wrapper.
func limitUnacknowledged(conn net.Conn, d time.Duration) {
	tcp, is := conn.(*net.TCPConn)
	if !is {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return // the connection has ended
	}
	_ = raw.Control(func(fd uintptr) {
		// If this fails, the pings of gRPC detect a lost client.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	})
}
