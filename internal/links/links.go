// Package links provides fault-injecting TCP proxies between local processes. Tests use them to
// delay traffic or reset connections between two processes. A proxy identifies the dialling process
// through /proc, so the package works only on Linux.
//
// The proxies don't interpret the traffic.
package links

import (
	"net"
	"sync"
	"time"
)

// Links manages the TCP proxies of one test. It identifies processes by names that the test
// chooses.
type Links struct {
	// pids maps process names to process ids.
	pids sync.Map
	// targets maps each proxy's listen address to its target.
	targets sync.Map

	mu        sync.Mutex
	held      map[link]chan struct{}
	conns     map[net.Conn]link
	closed    bool
	running   sync.WaitGroup
	listeners []net.Listener
}

// link is one direction of the traffic between two processes.
type link struct{ from, to string }

// target is the process to which a proxy connects, and its address.
type target struct{ name, addr string }

// New returns Links without proxies.
func New() *Links { return &Links{held: map[link]chan struct{}{}, conns: map[net.Conn]link{}} }

// Listen starts a proxy that forwards to the named process at addr, and returns the proxy's
// address. The process need not be listening yet.
func (l *Links) Listen(name, addr string) (proxyAddr string, err error) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listeners = append(l.listeners, port)
	l.Redirect(port.Addr().String(), name, addr)
	l.running.Go(func() { l.accept(port) })
	return port.Addr().String(), nil
}

// Redirect points an existing proxy at a different process. As with a DNS change, open connections
// are unaffected. With an empty addr, the proxy closes new connections.
func (l *Links) Redirect(proxyAddr, name, addr string) {
	l.targets.Store(proxyAddr, target{name, addr})
}

// RegisterProcess registers the pid of the named process. The proxies reject connections from
// unregistered processes.
func (l *Links) RegisterProcess(name string, pid int) { l.pids.Store(name, pid) }

// Close breaks all connections, and waits for the goroutines of the proxies.
func (l *Links) Close() {
	l.mu.Lock()
	l.closed = true
	for _, port := range l.listeners {
		_ = port.Close()
	}
	for conn := range l.conns {
		_ = conn.Close()
	}
	for direction, held := range l.held {
		close(held)
		delete(l.held, direction)
	}
	l.mu.Unlock()
	l.running.Wait()
}

// Hold pauses the traffic in one direction between two processes, until Release is called. No data
// is lost.
func (l *Links) Hold(from, to string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	direction := link{from, to}
	if l.held[direction] == nil && !l.closed {
		l.held[direction] = make(chan struct{})
	}
}

// Release resumes the traffic that Hold paused, and delivers the delayed data.
func (l *Links) Release(from, to string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	direction := link{from, to}
	if held := l.held[direction]; held != nil {
		close(held)
		delete(l.held, direction)
	}
}

// Reset closes all connections to and from the named process. Delayed data is lost.
func (l *Links) Reset(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for conn, direction := range l.conns {
		if direction.from == name || direction.to == name {
			_ = conn.Close()
		}
	}
}

func (l *Links) accept(port net.Listener) {
	for {
		conn, err := port.Accept()
		if err != nil {
			return
		}
		stored, _ := l.targets.Load(port.Addr().String())
		if to, _ := stored.(target); to.addr != "" {
			l.running.Go(func() { l.serve(conn, to.name, to.addr) })
			continue
		}
		_ = conn.Close()
	}
}

// serve proxies conn to the process at addr.
func (l *Links) serve(conn net.Conn, to, addr string) {
	defer conn.Close()
	from := ""
	for range 3 { // retry, because reading /proc/net/tcp can miss entries
		if from = l.dialerName(conn); from != "" {
			break
		}
	}
	if from == "" || !l.track(conn, link{from, to}) {
		return
	}
	defer l.untrack(conn)
	target, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return
	}
	defer target.Close()
	if !l.track(target, link{from, to}) {
		return
	}
	defer l.untrack(target)
	var both sync.WaitGroup
	both.Go(func() { l.copy(target, conn, link{from, to}) })
	both.Go(func() { l.copy(conn, target, link{to, from}) })
	both.Wait()
}

// copy forwards data in one direction, and blocks while that direction is paused.
func (l *Links) copy(to, from net.Conn, direction link) {
	defer func() { _, _ = to.Close(), from.Close() }()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		l.awaitRelease(direction)
		if n > 0 {
			if _, err := to.Write(buffer[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// awaitRelease blocks while the traffic in the given direction is paused.
func (l *Links) awaitRelease(direction link) {
	for {
		l.mu.Lock()
		held := l.held[direction]
		l.mu.Unlock()
		if held == nil {
			return
		}
		<-held
	}
}

func (l *Links) track(conn net.Conn, direction link) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.conns[conn] = direction
	return true
}

func (l *Links) untrack(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, conn)
}
