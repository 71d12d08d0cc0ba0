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

// ProxyNetwork manages the TCP proxies of one test. It identifies processes by names that the test
// chooses.
type ProxyNetwork struct {
	// pids maps process names to process ids.
	pids sync.Map
	// targets maps each proxy's listen address to its target.
	targets sync.Map

	mu        sync.Mutex
	paused    map[flow]chan struct{}
	conns     map[net.Conn]link
	received  map[link]int64
	closed    bool
	running   sync.WaitGroup
	listeners []net.Listener
}

// link is one direction of the traffic between two processes.
type link struct{ from, to string }

// flow is the traffic that can be paused: all of a link, or only what its first process has
// dialled.
type flow struct {
	link
	onlyCalls bool
}

// target is the process to which a proxy connects, and its address.
type target struct{ name, addr string }

// New returns a ProxyNetwork without proxies.
func New() *ProxyNetwork {
	return &ProxyNetwork{paused: map[flow]chan struct{}{}, conns: map[net.Conn]link{}, received: map[link]int64{}}
}

// StartProxy starts a proxy that forwards to the named process at addr, and returns the proxy's
// address. The process need not be listening yet.
func (l *ProxyNetwork) StartProxy(name, addr string) (proxyAddr string, err error) {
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
func (l *ProxyNetwork) Redirect(proxyAddr, name, addr string) {
	l.targets.Store(proxyAddr, target{name, addr})
}

// RegisterProcess registers the pid of the named process. The proxies reject connections from
// unregistered processes.
func (l *ProxyNetwork) RegisterProcess(name string, pid int) { l.pids.Store(name, pid) }

// Close breaks all connections, and waits for the goroutines of the proxies.
func (l *ProxyNetwork) Close() {
	l.mu.Lock()
	l.closed = true
	for _, port := range l.listeners {
		_ = port.Close()
	}
	for conn := range l.conns {
		_ = conn.Close()
	}
	for direction, held := range l.paused {
		close(held)
		delete(l.paused, direction)
	}
	l.mu.Unlock()
	l.running.Wait()
}

// PauseTraffic pauses the traffic in one direction between two processes, until ResumeTraffic is
// called. No data is lost.
func (l *ProxyNetwork) PauseTraffic(from, to string) { l.pause(flow{link: link{from, to}}) }

// PauseCalls pauses the connections that caller has dialled to callee, until ResumeCalls is called.
func (l *ProxyNetwork) PauseCalls(caller, callee string) { l.pause(flow{link{caller, callee}, true}) }

func (l *ProxyNetwork) pause(direction flow) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.paused[direction] == nil && !l.closed {
		l.paused[direction] = make(chan struct{})
	}
}

// ResumeTraffic resumes the traffic that PauseTraffic paused, and delivers the delayed data.
func (l *ProxyNetwork) ResumeTraffic(from, to string) { l.resume(flow{link: link{from, to}}) }

// ResumeCalls undoes PauseCalls.
func (l *ProxyNetwork) ResumeCalls(caller, callee string) { l.resume(flow{link{caller, callee}, true}) }

func (l *ProxyNetwork) resume(direction flow) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if held := l.paused[direction]; held != nil {
		close(held)
		delete(l.paused, direction)
	}
}

// ResetConnections closes all connections to and from the named process. Delayed data is lost.
func (l *ProxyNetwork) ResetConnections(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for conn, direction := range l.conns {
		if direction.from == name || direction.to == name {
			_ = conn.Close()
		}
	}
}

// Bytes returns how much one process has sent to another through the proxies.
func (l *ProxyNetwork) Bytes(from, to string) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.received[link{from, to}]
}

func (l *ProxyNetwork) accept(port net.Listener) {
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
func (l *ProxyNetwork) serve(conn net.Conn, to, addr string) {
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
	calls := flow{link{from, to}, true}
	both.Go(func() { l.copy(target, conn, link{from, to}, calls) })
	both.Go(func() { l.copy(conn, target, link{to, from}, calls) })
	both.Wait()
}

// copy forwards data in one direction, and blocks while that direction or the calls are paused.
func (l *ProxyNetwork) copy(to, from net.Conn, direction link, calls flow) {
	defer func() { _, _ = to.Close(), from.Close() }()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		l.mu.Lock()
		l.received[direction] += int64(n)
		l.mu.Unlock()
		l.waitWhilePaused(calls)
		l.waitWhilePaused(flow{link: direction})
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

// waitWhilePaused blocks while the traffic in the given direction is paused.
func (l *ProxyNetwork) waitWhilePaused(direction flow) {
	for {
		l.mu.Lock()
		held := l.paused[direction]
		l.mu.Unlock()
		if held == nil {
			return
		}
		<-held
	}
}

func (l *ProxyNetwork) track(conn net.Conn, direction link) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.conns[conn] = direction
	return true
}

func (l *ProxyNetwork) untrack(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, conn)
}
