package server

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/server/internal/admit"
)

// grpcServers serves the gRPC port. gRPC fixes the number of streams on a connection when it builds
// a server. So each value of the limit has a server of its own. All of them share the port, one
// after the other, and each one keeps the connections that it has accepted.
type grpcServers struct {
	listener admit.Listener
	// build returns a server with this number of streams on each connection. 0 means no limit.
	build func(streams uint32) *grpc.Server

	mu      sync.Mutex
	servers map[uint32]*grpc.Server
	// turn is the listener of the server that accepts connections.
	turn    *turn
	stopped bool
	// late has a connection that was accepted after the end of a turn. The next turn returns it.
	late chan net.Conn
}

// turn is the listener of one server, until another server takes over.
type turn struct {
	net.Listener
	server *grpc.Server
	over   atomic.Bool
	late   chan net.Conn
}

// Accept returns the next connection, or net.ErrClosed if the turn is over.
func (t *turn) Accept() (net.Conn, error) {
	if t.over.Load() {
		return nil, net.ErrClosed
	}
	if len(t.late) > 0 { // only one turn accepts at a time
		return <-t.late, nil
	}
	conn, err := t.Listener.Accept()
	if !t.over.Load() {
		return conn, err
	}
	if err == nil {
		t.late <- conn
	}
	return nil, net.ErrClosed
}

// Close closes the port, unless another server has taken over.
func (t *turn) Close() error {
	if t.over.Load() {
		return nil
	}
	return t.Listener.Close()
}

func newGRPCServers(l admit.Listener, streams uint32, build func(streams uint32) *grpc.Server) *grpcServers {
	g := &grpcServers{listener: l, build: build, servers: map[uint32]*grpc.Server{}, late: make(chan net.Conn, 1)}
	g.turn = g.turnOf(streams)
	return g
}

// turnOf returns a turn of the server with this number of streams. g.mu is held.
func (g *grpcServers) turnOf(streams uint32) *turn {
	if g.servers[streams] == nil {
		g.servers[streams] = g.build(streams)
	}
	return &turn{Listener: g.listener, server: g.servers[streams], late: g.late}
}

// latest returns the server that accepts connections.
func (g *grpcServers) latest() *grpc.Server {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.turn.server
}

// setStreams changes the number of streams on a connection. Open connections keep their number.
func (g *grpcServers) setStreams(streams uint32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopped || g.turn.server == g.servers[streams] {
		return
	}
	g.turn.over.Store(true)
	g.turn = g.turnOf(streams)
	g.interrupt(time.Now())
}

// interrupt makes a waiting Accept return at a time. The zero time means never. A listener without
// deadlines returns with the next connection.
func (g *grpcServers) interrupt(at time.Time) {
	if l, ok := g.listener.Listener.(interface{ SetDeadline(at time.Time) error }); ok {
		_ = l.SetDeadline(at) // fails only if the port is closed, which ends Accept as well
	}
}

// serve accepts connections until the servers are stopped, or until the port fails.
func (g *grpcServers) serve() error {
	defer func() {
		if len(g.late) > 0 {
			_ = (<-g.late).Close()
		}
	}()
	for {
		g.mu.Lock()
		now := g.turn
		g.interrupt(time.Time{})
		g.mu.Unlock()
		err := now.server.Serve(now)
		switch {
		case g.isStopped():
			return nil
		case !now.over.Load():
			return err
		}
	}
}

func (g *grpcServers) isStopped() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.stopped
}

// stop closes the port and ends all servers. A graceful stop waits for running requests.
func (g *grpcServers) stop(graceful bool) {
	g.mu.Lock()
	g.stopped = true
	g.mu.Unlock() // nobody changes g.servers any more
	// An earlier server may still wait for a connection, if the port has no deadlines. It doesn't
	// close the port itself. Closing the port again has no effect.
	_ = g.listener.Close()
	var ending sync.WaitGroup
	for _, server := range g.servers {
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
