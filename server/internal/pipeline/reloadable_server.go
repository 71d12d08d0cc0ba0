package pipeline

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/server/internal/admit"
)

// ReloadableServer serves the gRPC port with a MaxConcurrentStreams limit that can change at run
// time. A grpc.Server can't change that limit, so this type keeps one server per value. Only the
// active server accepts new connections, and the others keep serving their existing ones.
type ReloadableServer struct {
	listener admit.Listener
	// newServer creates a server with the given MaxConcurrentStreams. 0 means unlimited.
	newServer func(streams uint32) *grpc.Server

	mu      sync.Mutex
	servers map[uint32]*grpc.Server
	// active is the listener of the server that accepts connections.
	active  *serverListener
	stopped bool
	// handoff carries a connection that the old server's listener accepted during a switch, so that
	// the new server can serve it.
	handoff chan net.Conn
}

// serverListener lets one grpc.Server accept on the shared listener until that server is replaced.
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

// Close closes the shared listener, unless another server has taken it over.
func (t *serverListener) Close() error {
	if t.replaced.Load() {
		return nil
	}
	return t.Listener.Close()
}

// NewReloadableServer returns a ReloadableServer that calls build to create each grpc.Server.
func NewReloadableServer(l admit.Listener, streams uint32, build func(streams uint32) *grpc.Server) *ReloadableServer {
	p := &ReloadableServer{listener: l, newServer: build, servers: map[uint32]*grpc.Server{}, handoff: make(chan net.Conn, 1)}
	p.active = p.listenerFor(streams)
	return p
}

// listenerFor returns a listener for the server with the given stream limit, creating that server
// if needed. The caller must hold p.mu.
func (p *ReloadableServer) listenerFor(streams uint32) *serverListener {
	if p.servers[streams] == nil {
		p.servers[streams] = p.newServer(streams)
	}
	return &serverListener{Listener: p.listener, server: p.servers[streams], handoff: p.handoff}
}

// ActiveServer returns the server that currently accepts new connections.
func (p *ReloadableServer) ActiveServer() *grpc.Server {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active.server
}

// SetMaxConcurrentStreams changes the limit of concurrent streams per connection. Existing
// connections keep their old limit.
func (p *ReloadableServer) SetMaxConcurrentStreams(streams uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped || p.active.server == p.servers[streams] {
		return
	}
	p.active.replaced.Store(true)
	p.active = p.listenerFor(streams)
	p.setAcceptDeadline(time.Now())
}

// setAcceptDeadline sets the listener's deadline to unblock Accept. The zero time clears it. If the
// listener doesn't support deadlines, Accept stays blocked until the next connection.
func (p *ReloadableServer) setAcceptDeadline(at time.Time) {
	if l, ok := p.listener.Listener.(interface{ SetDeadline(at time.Time) error }); ok {
		_ = l.SetDeadline(at) // fails only if the port is closed, which ends Accept as well
	}
}

// Serve accepts connections until the servers are stopped, or until the port fails.
func (p *ReloadableServer) Serve() error {
	defer func() {
		if len(p.handoff) > 0 {
			_ = (<-p.handoff).Close()
		}
	}()
	for {
		p.mu.Lock()
		active := p.active
		p.setAcceptDeadline(time.Time{})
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

func (p *ReloadableServer) isStopped() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stopped
}

// Stop closes the listener and stops all servers. If graceful is true, it waits for in-flight
// requests.
func (p *ReloadableServer) Stop(graceful bool) {
	p.mu.Lock()
	p.stopped = true
	p.mu.Unlock() // p.servers is immutable once stopped is set
	// Close the listener here, because a replaced server may still be blocked in Accept and won't
	// close it. A second Close is harmless.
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
