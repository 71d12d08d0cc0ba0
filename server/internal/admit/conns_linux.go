package admit

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// setTCPUserTimeout sets TCP_USER_TIMEOUT, so the kernel drops conn if data stays unacknowledged
// for d. gRPC sets this option only on a bare *net.TCPConn, not on a wrapper such as Conn.
func setTCPUserTimeout(conn net.Conn, d time.Duration) {
	tcp, is := conn.(*net.TCPConn)
	if !is {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return // the connection is already closed
	}
	_ = raw.Control(func(fd uintptr) {
		// Ignore the error, because gRPC keepalive pings also detect dead clients.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	})
}
