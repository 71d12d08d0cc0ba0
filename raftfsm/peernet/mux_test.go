package peernet

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// The number and the time of silent connections are limited. They keep no member out.
func TestSilentConnectionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &memnet.Net{}
		listener, err := network.Host("a:1").Listen("a:1")
		if err != nil {
			t.Fatal(err)
		}
		m := NewMux(network.Host("a:1"), listener, "a:1", func(c net.Conn) { _ = c.Close() }, openGate("a:1"))
		var silent []net.Conn
		for range 2 * maxPendingHandshakes {
			conn, err := network.Host("b:1").Dial(t.Context(), "a:1")
			if err != nil {
				t.Fatal(err)
			}
			silent = append(silent, conn)
		}
		synctest.Wait()
		open := func() int {
			m.mu.Lock()
			defer m.mu.Unlock()
			return len(m.accepted)
		}
		if n := open(); n != maxPendingHandshakes {
			t.Errorf("%d silent connections are open, want %d", n, maxPendingHandshakes)
		}
		time.Sleep(preambleTimeout + time.Second)
		synctest.Wait()
		if n := open(); n != 0 {
			t.Errorf("%d silent connections are open after %s", n, preambleTimeout)
		}
		go func() {
			if conn, err := m.Accept(); err == nil {
				_ = conn.Close()
			}
		}()
		conn, err := network.Host("b:1").Dial(context.Background(), "a:1")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write(append([]byte{protocolRaft}, openGate("b:1").Greet("").Encode()...)); err != nil {
			t.Errorf("a member was kept out: %v", err)
		}
		for _, c := range append(silent, conn) {
			_ = c.Close()
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
}

// Accepted connections, however many, do not keep a member from dialling others.
func TestAcceptedConnectionsDoNotBlockDialling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &memnet.Net{}
		open := func(addr string) *Mux {
			listener, err := network.Host(addr).Listen(addr)
			if err != nil {
				t.Fatal(err)
			}
			return NewMux(network.Host(addr), listener, addr, func(c net.Conn) { _, _ = c.Read(make([]byte, 1)) }, openGate(addr))
		}
		a, b := open("a:1"), open("b:1")
		for range maxConns + 1 {
			conn, err := network.Host("c:1").Dial(t.Context(), "a:1")
			if err != nil {
				t.Fatal(err)
			}
			_, _ = conn.Write([]byte{protocolPeer})
			synctest.Wait()
		}
		a.mu.Lock()
		if n := len(a.accepted); n != maxConns {
			t.Errorf("%d accepted connections are open, want %d", n, maxConns)
		}
		a.mu.Unlock()
		conn, err := a.Dial(Target("b", "b:1"), time.Second)
		if err != nil {
			t.Errorf("dial another member: %v", err)
		} else {
			_ = conn.Close()
		}
		if err := errors.Join(a.Close(), b.Close()); err != nil {
			t.Error(err)
		}
	})
}

// openGate admits every member.
func openGate(addr string) HandshakeHooks {
	return HandshakeHooks{Greet: func(string) Handshake { return Handshake{Addr: addr} }, Admit: func(Handshake) error { return nil }}
}
