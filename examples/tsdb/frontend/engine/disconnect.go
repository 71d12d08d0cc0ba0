package engine

import (
	"context"
	"crypto/tls"
	"net"
	"runtime"
	"syscall"

	"github.com/dolthub/vitess/go/netutil"
	"golang.org/x/sys/unix"
)

// hangUpPollMs is how long the watch of a connection may outlast its statement.
const hangUpPollMs = 50

// connKey is the context key of a statement's net.Conn.
type connKey struct{}

// whileConnected returns a context that ends when the statement's client disconnects. A statement
// that deletes data must not go on retrying then. go-mysql-server watches only queries.
func whileConnected(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	conn, _ := ctx.Value(connKey{}).(net.Conn)
	if socket := socketOf(conn); socket != nil {
		go func() {
			defer cancel()
			for gone := false; !gone && ctx.Err() == nil; {
				if socket.Control(func(fd uintptr) { gone = awaitHangUp(fd) }) != nil {
					return
				}
			}
		}()
	}
	return ctx, cancel
}

// socketOf returns the socket under conn, or nil.
func socketOf(conn net.Conn) syscall.RawConn {
	switch c := conn.(type) {
	case *tls.Conn:
		return socketOf(c.NetConn())
	case netutil.ConnWithTimeouts:
		return socketOf(c.Conn)
	case syscall.Conn:
		socket, _ := c.SyscallConn() // nil after an error
		return socket
	}
	return nil
}

// awaitHangUp waits briefly, and reports whether the peer has closed the socket.
func awaitHangUp(fd uintptr) bool {
	event := int16(unix.POLLHUP)
	if runtime.GOOS == "linux" {
		event = 0x2000 // POLLRDHUP, which other systems don't define
	}
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: event}}, hangUpPollMs) // a signal may interrupt it
	return n > 0
}
