package links_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv/internal/links"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// echo starts a server that returns every byte, until the test ends. It returns the server's
// address.
func echo(t *testing.T) string {
	t.Helper()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Close() })
	go func() {
		for {
			conn, err := port.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn)
			}()
		}
	}()
	return port.Addr().String()
}

// waitLimit is the longest wait for a byte that must arrive.
const waitLimit = time.Minute

// ask sends a byte, and returns nil if the same byte comes back in time.
func ask(conn net.Conn, within time.Duration) error {
	if _, err := conn.Write([]byte{7}); err != nil {
		return err
	}
	return receive(conn, within)
}

func receive(conn net.Conn, within time.Duration) error {
	if err := conn.SetReadDeadline(time.Now().Add(within)); err != nil {
		return err
	}
	b := make([]byte, 1)
	if _, err := conn.Read(b); err != nil {
		return err
	}
	if b[0] != 7 {
		return fmt.Errorf("received %d, want 7", b[0])
	}
	return nil
}

// broken reports whether err says that the other side has closed the connection.
func broken(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

func TestLinks(t *testing.T) {
	l := links.New()
	defer l.Close()
	proxyAddr, err := l.StartProxy("server", echo(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := ask(dial(t, proxyAddr), waitLimit); !broken(err) {
		t.Errorf("the connection of a process without a name was not closed: %v", err)
	}

	l.RegisterProcess("client", os.Getpid())
	conn := dial(t, proxyAddr)
	if err := ask(conn, waitLimit); err != nil {
		t.Fatalf("no response through the proxy: %v", err)
	}
	for _, direction := range [][2]string{{"client", "server"}, {"server", "client"}} {
		l.PauseTraffic(direction[0], direction[1])
		if err := ask(conn, 50*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s to %s is held, and a read ends with %v", direction[0], direction[1], err)
		}
		l.ResumeTraffic(direction[0], direction[1])
		if err := receive(conn, waitLimit); err != nil {
			t.Errorf("%s to %s was released, and what was held did not come: %v", direction[0], direction[1], err)
		}
	}
	l.ResetConnections("client")
	if err := ask(conn, waitLimit); !broken(err) {
		t.Errorf("a connection outlived its reset: %v", err)
	}
	if err := ask(dial(t, proxyAddr), waitLimit); err != nil {
		t.Errorf("no response on a new connection: %v", err)
	}
}

// The system gives one local port to connections with different targets. A proxy must not take a
// closed connection with the same port for the connection that it has accepted.
func TestConnectionsWithTheSameLocalPort(t *testing.T) {
	l := links.New()
	defer l.Close()
	l.RegisterProcess("client", os.Getpid())
	server := echo(t)
	dialer := net.Dialer{
		LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)},
		Control: func(_, _ string, raw syscall.RawConn) (err error) {
			reuse := func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) }
			if failed := raw.Control(reuse); failed != nil {
				return failed
			}
			return err
		},
	}
	for i := range 10 {
		proxyAddr, err := l.StartProxy("server", server)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := dialer.Dial("tcp", proxyAddr)
		if err != nil {
			t.Fatal(err)
		}
		dialer.LocalAddr = conn.LocalAddr()
		if err := errors.Join(ask(conn, waitLimit), conn.Close()); err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
	}
}

func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
