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

// ConnTracker tracks the open connections of clients. The context of a call ends when its handler
// returns. So the context can't tell whether the connection ends while the response is being sent.
//
// A connection is either admitted, or over the limit. A connection over the limit carries only
// heartbeats, health checks and renewals of locks, until another connection ends. If too many are
// over the limit, each new connection evicts one without heartbeats.
type ConnTracker struct {
	// open has a *Conn for each remote address.
	open sync.Map
	// onEvict is called for a connection that is closed to accept another one. It is set before the
	// first connection, and may be nil.
	onEvict func()
	// Files limits the connections, too. It is set before the first connection.
	Files FileBudget

	mu     sync.Mutex
	limits Limits
	// perClient has the number of admitted connections, by the address of the client.
	perClient map[netip.Addr]int
	// admitted is the number of admitted connections, and overLimit has the others. overLimitCount
	// is the length of overLimit, which requests read without a lock.
	admitted       int
	overLimit      map[*Conn]struct{}
	overLimitCount atomic.Int64
}

// AckTimeout is how long a client may leave pings or data unacknowledged. After that its
// connection is closed.
const AckTimeout = 10 * time.Second

// maxOverLimit is the number of connections over the limit above which some are closed.
const maxOverLimit = 1000

// OpenFilesLimit names the limit of open files in metrics and problems. Other limits are named
// after their flags.
const OpenFilesLimit = "open-files"

// Conn is a connection with a context that ends when the connection is closed.
type Conn struct {
	net.Conn
	tracker *ConnTracker
	ended   context.Context
	end     context.CancelFunc
	// Client is the address of the other side.
	Client netip.Addr
	// hasHeartbeats says that a node sends heartbeats on the connection. tracker.mu guards it,
	// admitted and closed.
	hasHeartbeats, admitted, closed bool
	// extraPending is the number of pending calls that the connection has beyond the limit.
	extraPending atomic.Int64
}

// Closed returns a context that ends when the connection is closed.
func (c *Conn) Closed() context.Context { return c.ended }

// Close ends the connection.
func (c *Conn) Close() error {
	c.end()
	c.tracker.open.CompareAndDelete(c.RemoteAddr().String(), c)
	c.tracker.remove(c)
	return c.Conn.Close()
}

// CloseWrite tells the client that no more data follows.
func (c *Conn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Listener accepts connections of clients.
type Listener struct {
	net.Listener
	tracker *ConnTracker
}

// Track returns a listener whose connections c tracks.
func (c *ConnTracker) Track(l net.Listener) Listener { return Listener{l, c} }

// Accept returns the next connection.
func (l Listener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	conn := &Conn{Conn: accepted, tracker: l.tracker, Client: ipOf(accepted.RemoteAddr())}
	conn.ended, conn.end = context.WithCancel(context.Background())
	limitUnacknowledged(accepted, AckTimeout)
	l.tracker.open.Store(conn.RemoteAddr().String(), conn)
	if surplus := l.tracker.add(conn); surplus != nil {
		_ = surplus.Close()
	}
	return conn, nil
}

// add counts a new connection. If there are too many connections, add returns an older one,
// which the caller must close. The new connection stays open, because a datanode may need it for
// heartbeats, unless all files for clients are used by other datanodes.
func (c *ConnTracker) add(conn *Conn) (surplus *Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tryAdmit(conn) == "" {
		return nil
	}
	if len(c.overLimit) >= c.Files.maxOverLimit() {
		for other := range c.overLimit { // in random order
			if !other.hasHeartbeats {
				surplus = other
				break
			}
		}
	}
	if surplus == nil && c.admitted+len(c.overLimit) >= c.Files.maxGRPC() {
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

// markHeartbeats notes that a node sends heartbeats on the connection of a call.
func (c *ConnTracker) markHeartbeats(call context.Context) {
	if conn := c.ConnOf(call); conn != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		conn.hasHeartbeats = true
	}
}

// tryAdmit admits a connection. Otherwise it returns the flag of the limit that is reached.
// c.mu is held.
func (c *ConnTracker) tryAdmit(conn *Conn) (flag string) {
	if flag = c.reachedLimit(); flag != "" {
		return flag
	}
	if limit := c.limits.ConnectionsPerClient; limit > 0 && c.perClient[conn.Client] >= limit {
		return "max-connections-per-client"
	}
	if c.perClient == nil {
		c.perClient = map[netip.Addr]int{}
	}
	conn.admitted = true
	c.perClient[conn.Client]++
	c.admitted++
	return ""
}

// reachedLimit returns the name of the member-wide connection limit that is reached, or "". c.mu is
// held.
func (c *ConnTracker) reachedLimit() (flag string) {
	switch {
	case c.limits.Connections > 0 && c.admitted >= c.limits.Connections:
		return "max-connections"
	case c.admitted >= c.Files.MaxAdmitted():
		return OpenFilesLimit
	}
	return ""
}

// Exceeded returns the name of the limit that currently refuses clients, or "", and the number of
// admitted connections.
func (c *ConnTracker) Exceeded() (flag string, connections int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.overLimit) == 0 {
		return "", 0
	}
	return c.reachedLimit(), c.admitted
}

// remove forgets a connection. Further calls have no effect.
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
	if c.perClient[conn.Client]--; c.perClient[conn.Client] == 0 {
		delete(c.perClient, conn.Client)
	}
}

// removeOverLimit removes a connection from overLimit. c.mu is held.
func (c *ConnTracker) removeOverLimit(conn *Conn) {
	delete(c.overLimit, conn)
	c.overLimitCount.Add(-1)
}

// Count returns the number of open connections.
func (c *ConnTracker) Count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.admitted + int(c.overLimitCount.Load())
}

// WithHeartbeats returns the number of connections that heartbeats protect from eviction.
func (c *ConnTracker) WithHeartbeats() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.open.Range {
		if conn.(*Conn).hasHeartbeats {
			n++
		}
	}
	return n
}

// admit returns ErrOverloaded and the flag of the limit if the connection of a call is over the
// limit.
func (c *ConnTracker) admit(call context.Context) (flag string, err error) {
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
	if flag == OpenFilesLimit {
		limit = fmt.Sprintf("the member may open %d files", c.Files.Limit)
	}
	return flag, metasrv.ErrOverloaded.With("there are %d connections, %d of them from %s, which is the limit (%s): use fewer connections, or try again later",
		c.admitted, c.perClient[conn.Client], conn.Client, limit)
}

// ConnOf returns the connection of a call, or nil if it has ended.
func (c *ConnTracker) ConnOf(call context.Context) *Conn {
	p, remote := peer.FromContext(call)
	if !remote {
		return nil
	}
	conn, open := c.open.Load(p.Addr.String())
	if !open {
		return nil
	}
	return conn.(*Conn)
}

// OnClose calls f when the connection of a call has ended. If it has ended already, OnClose calls
// f at once. stop cancels the registration.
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
	return context.AfterFunc(conn.ended, f)
}
