package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
)

// callers tracks the open connections of clients. The context of a call ends when its handler
// returns. So the context can't tell whether the connection ends while the response is being sent.
//
// A connection beyond the limits has no place. The member serves only heartbeats, health checks and
// renewals of locks on it, until another connection ends. If too many connections have
// no place, the member closes one without heartbeats for each new connection.
type callers struct {
	// open has a *callerConn for each remote address.
	open sync.Map
	// dropped is called for a connection that is closed to accept another one. It is set before the
	// first connection, and may be nil.
	dropped func()
	// files limits the connections, too. It is set before the first connection.
	files fileBudget

	mu     sync.Mutex
	limits Limits
	// connections has the number of connections with a place, by the address of the client.
	connections map[netip.Addr]int
	// placed is the number of connections with a place, waiting has those without one. unplaced is
	// the length of waiting, which requests read without a lock.
	placed   int
	waiting  map[*callerConn]struct{}
	unplaced atomic.Int64
}

// maxUnplaced is the number of connections without a place above which some are closed.
const maxUnplaced = 1000

// openFilesLimit stands for the limit of open files where other limits have the name of their flag.
const openFilesLimit = "open-files"

// callerConn is a connection with a context that ends when the connection is closed.
type callerConn struct {
	net.Conn
	callers *callers
	ended   context.Context
	end     context.CancelFunc
	// client is the address of the other side.
	client netip.Addr
	// beats says that a node sends heartbeats on the connection. callers.mu guards it, hasPlace and
	// closed.
	beats, hasPlace, closed bool
	// spare is the number of lingering calls that the connection has beyond the limit.
	spare atomic.Int64
}

// Close ends the connection.
func (c *callerConn) Close() error {
	c.end()
	c.callers.open.CompareAndDelete(c.RemoteAddr().String(), c)
	c.callers.leave(c)
	return c.Conn.Close()
}

// CloseWrite tells the client that no more data follows.
func (c *callerConn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return errors.ErrUnsupported
}

// callerListener accepts connections of clients.
type callerListener struct {
	net.Listener
	callers *callers
}

// Accept returns the next connection.
func (l callerListener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	conn := &callerConn{Conn: accepted, callers: l.callers, client: ipOf(accepted.RemoteAddr())}
	conn.ended, conn.end = context.WithCancel(context.Background())
	limitUnacknowledged(accepted, answerTimeout)
	l.callers.open.Store(conn.RemoteAddr().String(), conn)
	if surplus := l.callers.enter(conn); surplus != nil {
		_ = surplus.Close()
	}
	return conn, nil
}

// enter counts a new connection. If there are too many connections, enter returns an older one,
// which the caller must close. The new connection stays open, because a datanode may need it for
// heartbeats, unless all files for clients are used by other datanodes.
func (c *callers) enter(conn *callerConn) (surplus *callerConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.place(conn) == "" {
		return nil
	}
	if len(c.waiting) >= c.files.unplaced() {
		for other := range c.waiting { // in random order
			if !other.beats {
				surplus = other
				break
			}
		}
	}
	if surplus == nil && c.placed+len(c.waiting) >= c.files.clients() {
		surplus = conn
	}
	if surplus != nil && c.dropped != nil {
		c.dropped()
	}
	if c.waiting == nil {
		c.waiting = map[*callerConn]struct{}{}
	}
	c.waiting[conn] = struct{}{}
	c.unplaced.Add(1)
	return surplus
}

// keep notes that a node sends heartbeats on the connection of a call.
func (c *callers) keep(call context.Context) {
	if conn := c.connOf(call); conn != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		conn.beats = true
	}
}

// place gives a connection a place. Otherwise it returns the flag of the limit that is reached.
// c.mu is held.
func (c *callers) place(conn *callerConn) (flag string) {
	if flag = c.reached(); flag != "" {
		return flag
	}
	if most := c.limits.ConnectionsPerClient; most > 0 && c.connections[conn.client] >= most {
		return "max-connections-per-client"
	}
	if c.connections == nil {
		c.connections = map[netip.Addr]int{}
	}
	conn.hasPlace = true
	c.connections[conn.client]++
	c.placed++
	return ""
}

// reached returns the limit for the connections of all clients that is reached, or "". c.mu is
// held.
func (c *callers) reached() (flag string) {
	switch {
	case c.limits.Connections > 0 && c.placed >= c.limits.Connections:
		return "max-connections"
	case c.placed >= c.files.placed():
		return openFilesLimit
	}
	return ""
}

// exceeded returns the limit because of which clients are refused at present, or "", and the number
// of connections that it allows.
func (c *callers) exceeded() (flag string, connections int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 {
		return "", 0
	}
	return c.reached(), c.placed
}

// leave forgets a connection. Further calls have no effect.
func (c *callers) leave(conn *callerConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn.closed {
		return
	}
	conn.closed = true
	if !conn.hasPlace {
		c.forget(conn)
		return
	}
	c.placed--
	if c.connections[conn.client]--; c.connections[conn.client] == 0 {
		delete(c.connections, conn.client)
	}
}

// forget removes a connection from those without a place. c.mu is held.
func (c *callers) forget(conn *callerConn) {
	delete(c.waiting, conn)
	c.unplaced.Add(-1)
}

// count returns the number of open connections.
func (c *callers) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.placed + int(c.unplaced.Load())
}

// admit returns ErrOverloaded and the flag of the limit if the connection of a call is one too
// many.
func (c *callers) admit(call context.Context) (flag string, err error) {
	if c.unplaced.Load() == 0 {
		return "", nil
	}
	conn := c.connOf(call)
	if conn == nil {
		return "", nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn.hasPlace || conn.closed {
		return "", nil
	}
	if flag = c.place(conn); flag == "" {
		c.forget(conn)
		return "", nil
	}
	limit := "--" + flag
	if flag == openFilesLimit {
		limit = fmt.Sprintf("the member may open %d files", c.files.limit)
	}
	return flag, metasrv.ErrOverloaded.With("there are %d connections, %d of them from %s, which is the limit (%s): use fewer connections, or try again later",
		c.placed, c.connections[conn.client], conn.client, limit)
}

// connOf returns the connection of a call, or nil if it has ended.
func (c *callers) connOf(call context.Context) *callerConn {
	p, remote := peer.FromContext(call)
	if !remote {
		return nil
	}
	conn, open := c.open.Load(p.Addr.String())
	if !open {
		return nil
	}
	return conn.(*callerConn)
}

// whenGone calls f when the connection of a call has ended. If it has ended already, whenGone calls
// f at once. stop cancels the registration.
func (c *callers) whenGone(call context.Context, f func()) (stop func() bool) {
	stop = func() bool { return true }
	if _, remote := peer.FromContext(call); !remote {
		return stop
	}
	conn := c.connOf(call)
	if conn == nil {
		f()
		return stop
	}
	return context.AfterFunc(conn.ended, f)
}
