package pipeline

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/server/internal/admit"
)

// Port serves the gRPC port. gRPC fixes the number of streams on a connection when it builds
// a server. So each value of the limit has a server of its own. All of them share the port, one
// after the other, and each one keeps the connections that it has accepted.
type Port struct {
	listener admit.Listener
	// build returns a server with this number of streams on each connection. 0 means no limit.
	build func(streams uint32) *grpc.Server

	mu      sync.Mutex
	servers map[uint32]*grpc.Server
	// active is the listener of the server that accepts connections.
	active  *serverListener
	stopped bool
	// handoff has a connection that was accepted by a replaced listener. The next listener returns
	// it.
	handoff chan net.Conn
}

// serverListener is the listener of one server, until another server takes over.
type serverListener struct {
	net.Listener
	server   *grpc.Server
	replaced atomic.Bool
	handoff  chan net.Conn
}

// Accept returns the next connection, or net.ErrClosed if the listener was replaced.
func (t *serverListener) Accept() (net.Conn, error) {
	if t.replaced.Load() {
		return nil, net.ErrClosed
	}
	if len(t.handoff) > 0 { // only one listener accepts at a time
		return <-t.handoff, nil
	}
	conn, err := t.Listener.Accept()
	if !t.replaced.Load() {
		return conn, err
	}
	if err == nil {
		t.handoff <- conn
	}
	return nil, net.ErrClosed
}

// Close closes the port, unless another server has taken over.
func (t *serverListener) Close() error {
	if t.replaced.Load() {
		return nil
	}
	return t.Listener.Close()
}

// NewPort returns a port that calls build to create its servers.
func NewPort(l admit.Listener, streams uint32, build func(streams uint32) *grpc.Server) *Port {
	p := &Port{listener: l, build: build, servers: map[uint32]*grpc.Server{}, handoff: make(chan net.Conn, 1)}
	p.active = p.listenerFor(streams)
	return p
}

// listenerFor returns a listener for the server with this number of streams. p.mu is held.
func (p *Port) listenerFor(streams uint32) *serverListener {
	if p.servers[streams] == nil {
		p.servers[streams] = p.build(streams)
	}
	return &serverListener{Listener: p.listener, server: p.servers[streams], handoff: p.handoff}
}

// Latest returns the server that accepts connections.
func (p *Port) Latest() *grpc.Server {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active.server
}

// SetStreams changes the number of streams on a connection. Open connections keep their number.
func (p *Port) SetStreams(streams uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped || p.active.server == p.servers[streams] {
		return
	}
	p.active.replaced.Store(true)
	p.active = p.listenerFor(streams)
	p.interrupt(time.Now())
}

// interrupt makes a waiting Accept return at a time. The zero time means never. A listener without
// deadlines returns with the next connection.
func (p *Port) interrupt(at time.Time) {
	if l, ok := p.listener.Listener.(interface{ SetDeadline(at time.Time) error }); ok {
		_ = l.SetDeadline(at) // fails only if the port is closed, which ends Accept as well
	}
}

// Serve accepts connections until the servers are stopped, or until the port fails.
func (p *Port) Serve() error {
	defer func() {
		if len(p.handoff) > 0 {
			_ = (<-p.handoff).Close()
		}
	}()
	for {
		p.mu.Lock()
		active := p.active
		p.interrupt(time.Time{})
		p.mu.Unlock()
		err := active.server.Serve(active)
		switch {
		case p.isStopped():
			return nil
		case !active.replaced.Load():
			return err
		}
	}
}

func (p *Port) isStopped() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stopped
}

// Stop closes the port and ends all servers. A graceful stop waits for running requests.
func (p *Port) Stop(graceful bool) {
	p.mu.Lock()
	p.stopped = true
	p.mu.Unlock() // nobody changes p.servers any more
	// An earlier server may still wait for a connection, if the port has no deadlines. It doesn't
	// close the port itself. Closing the port again has no effect.
	_ = p.listener.Close()
	var ending sync.WaitGroup
	for _, server := range p.servers {
		ending.Go(func() {
			if graceful {
				server.GracefulStop()
				return
			}
			server.Stop()
		})
	}
	ending.Wait()
}
