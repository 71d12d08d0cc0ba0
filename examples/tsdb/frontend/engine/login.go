package engine

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/dolthub/go-mysql-server/server"
	"github.com/dolthub/vitess/go/mysql"
	"github.com/sirupsen/logrus"
)

// acceptRetryDelay is the pause after the system has failed to accept a connection.
const acceptRetryDelay = 500 * time.Millisecond

// retryingListener outlasts a lack of file descriptors. The protocol library stops at any error.
type retryingListener struct{ net.Listener }

// Accept implements net.Listener.
func (l retryingListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if _, ok := errors.AsType[*os.SyscallError](err); !ok {
			return conn, err
		}
		logrus.WithError(err).Error("a connection can't be accepted")
		time.Sleep(acceptRetryDelay)
	}
}

// loginConn limits the first packet to 64 KiB. The protocol library would take the first bytes of
// another protocol for a length, allocate up to 16 MiB, and wait for the rest.
type loginConn struct {
	net.Conn
	owner *mysql.Conn
}

// Read checks the first header. It then unwraps the socket, which the engine watches for its end.
func (c loginConn) Read(p []byte) (int, error) {
	if _, isFirst := c.owner.Conn.(loginConn); !isFirst {
		return c.Conn.Read(p)
	}
	c.owner.Conn = c.Conn
	n, err := io.ReadFull(c.Conn, p[:headerBytes])
	if err == nil && p[2] != 0 {
		return 0, errors.New("the login packet is too large")
	}
	return n, err
}

// newGatedListener returns a listener that puts each connection behind its gate at the login. That
// is the only callback between the switch to TLS and the first command.
func newGatedListener(c server.Config, l mysql.ListenerConfig, events server.ServerEventListener) (server.ProtocolListener, error) {
	l.Listener, l.AuthServer = retryingListener{l.Listener}, gatingAuthServer{l.AuthServer}
	return server.MySQLProtocolListenerFactory(c, l, events)
}

type gatingAuthServer struct{ mysql.AuthServer }

// AuthMethods implements mysql.AuthServer.
func (s gatingAuthServer) AuthMethods() (methods []mysql.AuthMethod) {
	for _, m := range s.AuthServer.AuthMethods() {
		methods = append(methods, gatingAuthMethod{m})
	}
	return methods
}

type gatingAuthMethod struct{ mysql.AuthMethod }

// HandleAuthPluginData implements mysql.AuthMethod.
func (m gatingAuthMethod) HandleAuthPluginData(c *mysql.Conn, user string, challenge, response []byte, addr net.Addr) (mysql.Getter, error) {
	data, err := m.AuthMethod.HandleAuthPluginData(c, user, challenge, response, addr)
	g, reader := gateOf(c), (*bufio.Reader)(privateField(c, "bufferedReader").UnsafePointer())
	g.source, *reader = *reader, *bufio.NewReader(g)
	return data, err
}
