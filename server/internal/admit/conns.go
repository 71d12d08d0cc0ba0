package admit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
)

// ConnTracker tracks open client connections and enforces the connection limits. It also detects
// disconnects while a response is being sent, when the RPC context is already cancelled.
//
// A connection is either admitted or over the limit. An over-limit connection serves only
// heartbeats, health checks and lock renewals until a slot is free. If too many connections are
// over the limit, each new one evicts an over-limit connection without a heartbeat stream.
type ConnTracker struct {
	// byRemoteAddr maps each remote address to its *Conn.
	byRemoteAddr sync.Map
	// onEvict, if not nil, is called for each evicted connection. It must be set before the first
	// Accept.
	onEvict func()
	// Files is the file descriptor budget, which also caps connections. It must be set before the
	// first Accept.
	Files FDBudget
	// handshakes throttles Accept and the first reads of each connection, and reads throttles the
	// rest. In one queue, each step of a handshake would wait for a read of all other connections.
	reads, handshakes throttle

	mu     sync.Mutex
	limits Limits
	// perClient counts the admitted connections per client IP address.
	perClient map[netip.Addr]int
	// admitted counts the connections within the limit, and overLimit contains the rest.
	// overLimitCount mirrors len(overLimit) for lock-free reads.
	admitted       int
	overLimit      map[*Conn]struct{}
	overLimitCount atomic.Int64
}

// ClientAckTimeout is how long a client may leave pings or data unacknowledged. After that its
// connection is closed.
const ClientAckTimeout = 10 * time.Second

// maxOverLimitConns is the number of over-limit connections at which eviction starts.
const maxOverLimitConns = 1000

// OpenFilesLimitName is the label of the file descriptor limit in metrics and health reports. Other
// limits use their flag name.
const OpenFilesLimitName = "open-files"

// Conn is a tracked client connection. Its context is cancelled when it is closed.
type Conn struct {
	net.Conn
	tracker *ConnTracker
	ctx     context.Context
	cancel  context.CancelFunc
	// ClientIP is the client's IP address.
	ClientIP netip.Addr
	// hasHeartbeats is true if a node has opened a heartbeat stream on the connection. tracker.mu
	// guards all three fields.
	hasHeartbeats, admitted, closed bool
	// extraPending counts this connection's pending calls in excess of the member-wide limit. See
	// Limiter.AddPendingCall.
	extraPending atomic.Int64
	readCount    atomic.Int64
}

// Context returns a context that is cancelled when the connection is closed.
func (c *Conn) Context() context.Context { return c.ctx }

// handshakeReads is the number of reads that a TLS handshake needs.
const handshakeReads = 5

// Read holds the data back while the member is short of CPU. Connections are then served in
// round-robin order.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.readCount.Add(1) <= handshakeReads {
		c.tracker.handshakes.wait()
	} else {
		c.tracker.reads.wait()
	}
	return n, err
}

// ReadDelay returns how long requests currently wait in Conn.Read.
func (c *ConnTracker) ReadDelay() time.Duration { return max(c.reads.delay(), c.handshakes.delay()) }

// Close closes the connection and removes it from the tracker.
func (c *Conn) Close() error {
	c.cancel()
	c.tracker.byRemoteAddr.CompareAndDelete(c.RemoteAddr().String(), c)
	c.tracker.remove(c)
	return c.Conn.Close()
}

// CloseWrite shuts down the writing side of the connection.
func (c *Conn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Listener registers each accepted connection with a ConnTracker.
type Listener struct {
	net.Listener
	tracker *ConnTracker
}

// Track wraps l, so that c tracks the connections that l accepts.
func (c *ConnTracker) Track(l net.Listener) Listener { return Listener{l, c} }

// Accept returns the next connection.
func (l Listener) Accept() (net.Conn, error) {
	l.tracker.handshakes.wait()
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	conn := &Conn{Conn: accepted, tracker: l.tracker, ClientIP: ipOf(accepted.RemoteAddr())}
	conn.ctx, conn.cancel = context.WithCancel(context.Background())
	setTCPUserTimeout(accepted, ClientAckTimeout)
	l.tracker.byRemoteAddr.Store(conn.RemoteAddr().String(), conn)
	if surplus := l.tracker.add(conn); surplus != nil {
		_ = surplus.Close()
	}
	return conn, nil
}

// add registers conn. If there are too many connections, it returns a connection for the caller to
// close. It prefers an older connection without heartbeats, because the new one may come from a
// datanode. It returns conn itself only if the file descriptor budget is exhausted and no other
// connection is evictable.
func (c *ConnTracker) add(conn *Conn) (surplus *Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tryAdmit(conn) == "" {
		return nil
	}
	if len(c.overLimit) >= c.Files.overLimitConnSlots() {
		for other := range c.overLimit { // in random order
			if !other.hasHeartbeats {
				surplus = other
				break
			}
		}
	}
	if surplus == nil && c.admitted+len(c.overLimit) >= c.Files.maxGRPCConns() {
		surplus = conn
	}
	if surplus != nil && c.onEvict != nil {
		c.onEvict()
	}
	if c.overLimit == nil {
		c.overLimit = map[*Conn]struct{}{}
	}
	c.overLimit[conn] = struct{}{}
	c.overLimitCount.Add(1)
	return surplus
}

// markHeartbeatConn marks the call's connection as carrying heartbeats, which protects it from
// eviction.
func (c *ConnTracker) markHeartbeatConn(call context.Context) {
	if conn := c.ConnOf(call); conn != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		conn.hasHeartbeats = true
	}
}

// tryAdmit admits conn and returns "", or returns the name of the limit that prevents it. The
// caller must hold c.mu.
func (c *ConnTracker) tryAdmit(conn *Conn) (flag string) {
	if flag = c.reachedLimitName(); flag != "" {
		return flag
	}
	if limit := c.limits.ConnectionsPerClient; limit > 0 && c.perClient[conn.ClientIP] >= limit {
		return "max-connections-per-client"
	}
	if c.perClient == nil {
		c.perClient = map[netip.Addr]int{}
	}
	conn.admitted = true
	c.perClient[conn.ClientIP]++
	c.admitted++
	return ""
}

// reachedLimitName returns the name of the member-wide connection limit that is reached, or "".
// c.mu is held.
func (c *ConnTracker) reachedLimitName() (flag string) {
	switch {
	case c.limits.Connections > 0 && c.admitted >= c.limits.Connections:
		return "max-connections"
	case c.admitted >= c.Files.MaxAdmittedConns():
		return OpenFilesLimitName
	}
	return ""
}

// ExceededLimit returns the name of the member-wide limit that is rejecting connections, or "". It
// also returns the number of admitted connections.
func (c *ConnTracker) ExceededLimit() (flag string, connections int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.overLimit) == 0 {
		return "", 0
	}
	return c.reachedLimitName(), c.admitted
}

// remove unregisters conn. It is idempotent.
func (c *ConnTracker) remove(conn *Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn.closed {
		return
	}
	conn.closed = true
	if !conn.admitted {
		c.removeOverLimit(conn)
		return
	}
	c.admitted--
	if c.perClient[conn.ClientIP]--; c.perClient[conn.ClientIP] == 0 {
		delete(c.perClient, conn.ClientIP)
	}
}

// removeOverLimit removes a connection from overLimit. c.mu is held.
func (c *ConnTracker) removeOverLimit(conn *Conn) {
	delete(c.overLimit, conn)
	c.overLimitCount.Add(-1)
}

// CloseAll closes all open connections.
func (c *ConnTracker) CloseAll() {
	for _, conn := range c.byRemoteAddr.Range {
		_ = conn.(*Conn).Close()
	}
}

// Count returns the number of open connections.
func (c *ConnTracker) Count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.admitted + int(c.overLimitCount.Load())
}

// HeartbeatConnCount returns the number of connections that carry heartbeats and so can't be
// evicted.
func (c *ConnTracker) HeartbeatConnCount() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.byRemoteAddr.Range {
		if conn.(*Conn).hasHeartbeats {
			n++
		}
	}
	return n
}

// retryConnAdmission tries to admit the connection of call, if that connection was over a limit. If
// there is still no free slot, it returns the limit's name and ErrOverloaded.
func (c *ConnTracker) retryConnAdmission(call context.Context) (flag string, err error) {
	if c.overLimitCount.Load() == 0 {
		return "", nil
	}
	conn := c.ConnOf(call)
	if conn == nil {
		return "", nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn.admitted || conn.closed {
		return "", nil
	}
	if flag = c.tryAdmit(conn); flag == "" {
		c.removeOverLimit(conn)
		return "", nil
	}
	limit := "--" + flag
	if flag == OpenFilesLimitName {
		limit = fmt.Sprintf("the member may open %d files", c.Files.Limit)
	}
	return flag, metasrv.ErrOverloaded.With("there are %d connections, %d of them from %s, which is the limit (%s): use fewer connections, or try again later",
		c.admitted, c.perClient[conn.ClientIP], conn.ClientIP, limit)
}

// ConnOf returns the connection on which call arrived, or nil if the connection is closed.
func (c *ConnTracker) ConnOf(call context.Context) *Conn {
	p, remote := peer.FromContext(call)
	if !remote {
		return nil
	}
	conn, open := c.byRemoteAddr.Load(p.Addr.String())
	if !open {
		return nil
	}
	return conn.(*Conn)
}

// OnClose calls f when the call's connection closes, or immediately if it is already closed. stop
// cancels the registration.
func (c *ConnTracker) OnClose(call context.Context, f func()) (stop func() bool) {
	stop = func() bool { return true }
	if _, remote := peer.FromContext(call); !remote {
		return stop
	}
	conn := c.ConnOf(call)
	if conn == nil {
		f()
		return stop
	}
	return context.AfterFunc(conn.ctx, f)
}
