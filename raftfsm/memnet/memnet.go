// Package memnet simulates a network between hosts in one process, for tests. Its links can be
// delayed, paused or disconnected. Unlike real sockets, it works in a testing/synctest bubble.
//
// A host's name is the part of its addresses before the colon. Each direction between two hosts is
// a separate link. Hold buffers a link's data until Release, to simulate packet loss or a paused
// process. Cut breaks all connections of a host. Refuse breaks the connections between two hosts.
// Limit, Lose and DropLarge cause partial faults, as TCP shows them to a program.
package memnet

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Net is an in-memory network of named hosts. The zero value is ready to use.
type Net struct {
	mu            sync.Mutex
	listeners     map[string]*listener
	conns         map[*conn]struct{}
	isolatedHosts map[string]bool
	links         map[[2]string]*link
	// changed is closed and replaced when a link changes. Pending dials wait for it.
	changed chan struct{}
}

// link is one direction between two hosts. Net.mu guards it.
type link struct {
	held, refused bool
	delay         time.Duration
	// bottleneck is nil if the bandwidth has no limit.
	bottleneck *bottleneck
	// loss is the share of lost packets, which random draws.
	loss   float64
	random *rand.Rand
	// mtu is the size of the largest write that passes, or 0 for any size.
	mtu int
}

// hostOf returns the host of an address.
func hostOf(addr string) string {
	host, _, _ := strings.Cut(addr, ":")
	return host
}

// Host returns the network interface of the host that addr belongs to. After Crash, call Host again
// to simulate a restart.
func (n *Net) Host(addr string) *Host { return &Host{net: n, name: hostOf(addr)} }

// Cut isolates the host in addr: it resets the host's connections and blocks new ones until Heal.
func (n *Net) Cut(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isolatedHosts == nil {
		n.isolatedHosts = make(map[string]bool)
	}
	n.isolatedHosts[hostOf(addr)] = true
	n.resetHostConns(hostOf(addr))
	n.notify()
}

// Heal undoes Cut.
func (n *Net) Heal(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.isolatedHosts, hostOf(addr))
	n.notify()
}

// Crash breaks all connections of a host and closes its listeners. The host can't use the network
// afterwards.
func (n *Net) Crash(h *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h.dead = true
	n.resetHostConns(h.name)
	for addr, l := range n.listeners {
		if l.host == h {
			delete(n.listeners, addr)
			l.markClosed()
		}
	}
	n.notify()
}

// Hold pauses the delivery of data from one host to another until Release. The reverse direction is
// unaffected.
func (n *Net) Hold(from, to string) { n.updateLink(from, to, func(l *link) { l.held = true }) }

// Release undoes Hold and delivers the buffered data.
func (n *Net) Release(from, to string) { n.updateLink(from, to, func(l *link) { l.held = false }) }

// Refuse breaks the connections between two hosts and refuses new ones at once, like a firewall
// that rejects packets. Accept undoes it.
func (n *Net) Refuse(one, other string) {
	n.updateLink(one, other, func(l *link) { l.refused = true })
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.local == hostOf(one) && c.remote == hostOf(other) || c.local == hostOf(other) && c.remote == hostOf(one) {
			n.resetConn(c)
		}
	}
}

// Accept undoes Refuse.
func (n *Net) Accept(one, other string) {
	n.updateLink(one, other, func(l *link) { l.refused = false })
}

// Delay sets the latency of future writes from one host to another.
func (n *Net) Delay(from, to string, by time.Duration) {
	n.updateLink(from, to, func(l *link) { l.delay = by })
}

func (n *Net) updateLink(from, to string, change func(*link)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(n.link(hostOf(from), hostOf(to)))
	n.notify()
}

// link returns the link between two hosts. n.mu is held.
func (n *Net) link(from, to string) *link {
	if n.links == nil {
		n.links = make(map[[2]string]*link)
	}
	key := [2]string{from, to}
	if n.links[key] == nil {
		n.links[key] = &link{}
	}
	return n.links[key]
}

// resetHostConns breaks all connections of a host. n.mu is held.
func (n *Net) resetHostConns(host string) {
	for c := range n.conns {
		if c.local == host || c.remote == host {
			n.resetConn(c)
		}
	}
}

// resetConn breaks one end of a connection. n.mu is held.
func (n *Net) resetConn(c *conn) {
	c.in.reset()
	c.out.reset()
	delete(n.conns, c)
}

// notify wakes all waiting readers, writers and dialers. n.mu is held.
func (n *Net) notify() {
	for c := range n.conns {
		c.in.transmit()
		c.in.wake()
		c.out.wake()
	}
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}

// changeSignal returns a channel that is closed when a link or host next changes. n.mu is held.
func (n *Net) changeSignal() <-chan struct{} {
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.changed
}

// Host is one host's interface to a Net.
type Host struct {
	net  *Net
	name string
	dead bool // guarded by Net.mu
}

// Listen listens on addr, whose host part must be the name of h.
func (h *Host) Listen(addr string) (net.Listener, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	switch {
	case hostOf(addr) != h.name:
		return nil, fmt.Errorf("host %s can't listen on %s", h.name, addr)
	case h.dead:
		return nil, errUnreachable
	case h.net.listeners[addr] != nil:
		return nil, fmt.Errorf("address %s is in use", addr)
	}
	if h.net.listeners == nil {
		h.net.listeners = make(map[string]*listener)
	}
	l := &listener{host: h, addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
	h.net.listeners[addr] = l
	return l, nil
}

var errUnreachable = errors.New("host is unreachable")

// Dial connects to addr. It blocks while Net.Hold has paused either direction between the two
// hosts.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	unreachable := &net.OpError{Op: "dial", Net: "mem", Addr: address(addr), Err: errUnreachable}
	n, to := h.net, hostOf(addr)
	n.mu.Lock()
	for n.link(h.name, to).held || n.link(to, h.name).held {
		changed := n.changeSignal()
		n.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, unreachable
		}
		n.mu.Lock()
	}
	l := n.listeners[addr]
	if h.dead || n.isolatedHosts[to] || n.isolatedHosts[h.name] {
		n.mu.Unlock()
		return nil, unreachable
	}
	if l == nil || n.link(h.name, to).refused || n.link(to, h.name).refused {
		n.mu.Unlock()
		return nil, &net.OpError{Op: "dial", Net: "mem", Addr: address(addr), Err: syscall.ECONNREFUSED}
	}
	near, far := n.connect(h.name, to)
	n.mu.Unlock()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
	case <-ctx.Done():
	}
	_, _ = near.Close(), far.Close()
	return nil, unreachable
}

// connect returns the two ends of a connection. n.mu is held.
func (n *Net) connect(from, to string) (near, far *conn) {
	there, back := newPipe(n, n.link(from, to)), newPipe(n, n.link(to, from))
	near = &conn{net: n, local: from, remote: to, in: back, out: there}
	far = &conn{net: n, local: to, remote: from, in: there, out: back}
	if n.conns == nil {
		n.conns = make(map[*conn]struct{})
	}
	n.conns[near], n.conns[far] = struct{}{}, struct{}{}
	return near, far
}

type listener struct {
	host   *Host
	addr   string
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) markClosed() { l.once.Do(func() { close(l.closed) }) }

func (l *listener) Close() error {
	l.markClosed()
	n := l.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.addr] == l {
		delete(n.listeners, l.addr)
	}
	return nil
}

func (l *listener) Addr() net.Addr { return address(l.addr) }

type address string

func (address) Network() string  { return "mem" }
func (a address) String() string { return string(a) }
