package peernet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// The first byte of a connection selects its protocol. Both protocols share one port, so the raft
// address is enough to send a member any request.
const (
	protocolRaft byte = 'R'
	protocolPeer byte = 'P'
)

const (
	preambleTimeout = 5 * time.Second
	// maxConns limits all accepted connections, and maxPendingHandshakes limits those that have not
	// sent their protocol byte yet. Excess connections are closed immediately. Each peer needs only
	// a few.
	maxConns             = 1024
	maxPendingHandshakes = 128
)

// Mux multiplexes raft RPCs and other member-to-member requests (the peer protocol) on one port.
type Mux struct {
	network   Network
	listener  net.Listener
	advertise raft.ServerAddress
	servePeer func(net.Conn)
	gate      HandshakeHooks
	// raftConns delivers incoming raft connections to Accept.
	raftConns chan net.Conn
	// closed is cancelled when the Mux closes, which also aborts pending dials.
	closed    context.Context
	cancel    context.CancelFunc
	closeOnce sync.Once
	closeErr  error
	wg        sync.WaitGroup
	// mu guards the sets of open connections, and the count of accepted connections that have not
	// sent their protocol byte yet.
	mu                sync.Mutex
	accepted, dialled map[net.Conn]struct{}
	pendingHandshakes int
	// connClosed is signalled when an outgoing connection or an incoming raft connection is closed.
	connClosed chan struct{}
	intake     intakeTracker
}

// HandshakeHooks holds the callbacks that create outgoing and validate incoming handshakes of raft
// connections.
type HandshakeHooks struct {
	// Greet returns the handshake to send to the member with the given id.
	Greet func(id string) Handshake
	Admit func(Handshake) error
}

// NewMux starts accepting connections on listener. Peer protocol connections are passed to
// servePeer. Raft connections are returned by Accept, if g admits their handshake. advertise is the
// address that other members dial.
func NewMux(network Network, listener net.Listener, advertise string, servePeer func(net.Conn), g HandshakeHooks) *Mux {
	m := &Mux{
		network: network, listener: listener, advertise: raft.ServerAddress(advertise), servePeer: servePeer, gate: g,
		raftConns: make(chan net.Conn), connClosed: make(chan struct{}, 1),
		accepted: make(map[net.Conn]struct{}), dialled: make(map[net.Conn]struct{}),
	}
	m.closed, m.cancel = context.WithCancel(context.Background())
	m.wg.Go(m.accept)
	return m
}

func (m *Mux) accept() {
	for {
		conn, err := m.listener.Accept()
		switch {
		case err == nil:
			m.wg.Go(func() { m.dispatch(conn) })
		case m.isClosed():
			return
		default: // back off on temporary errors, such as too many open files
			select {
			case <-time.After(50 * time.Millisecond):
			case <-m.closed.Done():
				return
			}
		}
	}
}

func (m *Mux) dispatch(conn net.Conn) {
	if !m.trackInboundConn(conn) {
		_ = conn.Close()
		return
	}
	protocol, err := m.readProtocol(conn)
	switch {
	case err != nil:
		m.closeConn(conn)
	case protocol == protocolPeer:
		m.servePeer(conn)
		m.closeConn(conn)
	case protocol == protocolRaft:
		// Track the connection so that the Mux can close it, because raft leaves accepted
		// connections open when it stops.
		select {
		case m.raftConns <- &serverConn{Conn: &trackedConn{Conn: conn, mux: m}, intake: &m.intake}:
		case <-m.closed.Done():
			m.closeConn(conn)
		}
	}
}

// readProtocol reads the protocol byte from conn, and for raft also the handshake. It fails if the
// protocol is unknown or HandshakeHooks.Admit rejects the handshake.
func (m *Mux) readProtocol(conn net.Conn) (byte, error) {
	defer m.endPendingHandshake()
	_ = conn.SetReadDeadline(time.Now().Add(preambleTimeout))
	defer func() { _ = conn.SetReadDeadline(time.Time{}) }()
	var preamble [1]byte
	if _, err := conn.Read(preamble[:]); err != nil {
		return 0, err
	}
	switch preamble[0] {
	case protocolPeer:
		return protocolPeer, nil
	case protocolRaft:
		g, err := readHandshake(conn)
		if err != nil {
			return 0, err
		}
		return protocolRaft, m.gate.Admit(g)
	}
	return 0, fmt.Errorf("unknown protocol %q", preamble[0])
}

// trackInboundConn records an accepted connection, so that CloseNoWait can close it. It returns
// false if there are too many connections, or if the Mux is closed.
func (m *Mux) trackInboundConn(conn net.Conn) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isClosed() || m.pendingHandshakes >= maxPendingHandshakes || len(m.accepted) >= maxConns {
		return false
	}
	m.accepted[conn] = struct{}{}
	m.pendingHandshakes++
	return true
}

// endPendingHandshake decrements m.unidentified once reading a connection's protocol byte has
// succeeded or failed.
func (m *Mux) endPendingHandshake() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pendingHandshakes--
}

// trackOutboundConn records a dialled connection, so that CloseNoWait can close it. It returns
// false if the Mux is closed.
func (m *Mux) trackOutboundConn(conn net.Conn) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isClosed() {
		return false
	}
	m.dialled[conn] = struct{}{}
	return true
}

// closeConn closes conn and stops tracking it.
func (m *Mux) closeConn(conn net.Conn) {
	m.mu.Lock()
	delete(m.accepted, conn)
	delete(m.dialled, conn)
	m.mu.Unlock()
	_ = conn.Close()
}

// trackedConn is a connection that is registered with a Mux, so that Mux.CloseNoWait can close it.
type trackedConn struct {
	net.Conn
	mux *Mux
}

// Close closes the connection and signals Mux.ConnClosedEvents.
func (c *trackedConn) Close() error {
	c.mux.closeConn(c.Conn)
	select {
	case c.mux.connClosed <- struct{}{}:
	default:
	}
	return nil
}

func (m *Mux) isClosed() bool {
	return m.closed.Err() != nil
}

// Accept returns the next raft connection.
func (m *Mux) Accept() (net.Conn, error) {
	select {
	case conn := <-m.raftConns:
		return conn, nil
	case <-m.closed.Done():
		return nil, net.ErrClosed
	}
}

// Addr returns the address that other members dial.
func (m *Mux) Addr() net.Addr { return memberAddr(m.advertise) }

// Target combines a member's id and address into an argument for Mux.Dial. Dial sends the id in the
// handshake, so that the receiver can reject a connection meant for another member.
func Target(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(string(id) + "=" + string(addr))
}

// Dial opens a raft connection. The address must be a result of Target.
func (m *Mux) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	id, addr, _ := strings.Cut(string(to), "=")
	conn, err := m.dial(ctx, addr, m.gate.Greet(id).Encode())
	if err != nil {
		return nil, err
	}
	return newClientConn(conn), nil
}

// DialPeer opens a connection for the peer protocol.
func (m *Mux) DialPeer(ctx context.Context, addr string) (net.Conn, error) {
	return m.dial(ctx, addr, []byte{protocolPeer})
}

func (m *Mux) dial(ctx context.Context, addr string, hello []byte) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.closed, cancel)()
	conn, err := m.network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if !m.trackOutboundConn(conn) {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	conn = &trackedConn{Conn: conn, mux: m}
	if deadline, ok := ctx.Deadline(); ok {
		_ = conn.SetWriteDeadline(deadline)
	}
	if _, err := conn.Write(hello); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("greet %s: %w", addr, err)
	}
	_ = conn.SetWriteDeadline(time.Time{})
	return conn, nil
}

// ConnClosedEvents returns a channel that is signalled when an outgoing connection or an incoming
// raft connection is closed.
func (m *Mux) ConnClosedEvents() <-chan struct{} { return m.connClosed }

// ListenAddr returns the address of the listener.
func (m *Mux) ListenAddr() net.Addr { return m.listener.Addr() }

// InboundConnCount returns the number of open incoming connections.
func (m *Mux) InboundConnCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.accepted)
}

// CloseNoWait closes the listener and all connections. After that, nothing can be dialled.
func (m *Mux) CloseNoWait() {
	m.closeOnce.Do(func() {
		m.mu.Lock()
		m.cancel()
		for _, open := range []map[net.Conn]struct{}{m.accepted, m.dialled} {
			for conn := range open {
				_ = conn.Close()
			}
		}
		m.mu.Unlock()
		if err := m.listener.Close(); !errors.Is(err, net.ErrClosed) {
			m.closeErr = err
		}
	})
}

// Close calls CloseNoWait, and waits for the handlers of the peer protocol.
func (m *Mux) Close() error {
	m.CloseNoWait()
	m.wg.Wait()
	return m.closeErr
}

// memberAddr is the address of a member as a net.Addr.
type memberAddr string

func (memberAddr) Network() string  { return "tcp" }
func (a memberAddr) String() string { return string(a) }

// DialPeer opens a connection for the peer protocol without a Mux.
func DialPeer(ctx context.Context, network Network, addr string) (net.Conn, error) {
	conn, err := network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte{protocolPeer}); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}
