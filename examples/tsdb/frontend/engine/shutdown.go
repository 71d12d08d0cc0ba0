package engine

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/dolthub/vitess/go/mysql"
)

// Close closes all connections, cancels their queries and waits for them. Serve must have been
// called before.
func (s *Server) Close() error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return s.Shutdown(ctx)
}

// Shutdown is like Close, but lets running statements finish and respond until ctx is done.
func (s *Server) Shutdown(ctx context.Context) error {
	err := s.server.Close()
	<-s.done
	s.conns.stop(stopReading)
	stop := context.AfterFunc(ctx, func() {
		s.conns.stop(net.Conn.Close)
		for _, p := range s.engine.ProcessList.Processes() {
			s.engine.ProcessList.Kill(p.Connection)
		}
	})
	s.server.SessionManager().WaitForClosedConnections()
	stop()
	if cerr := s.engine.Close(); err == nil && !errors.Is(cerr, context.Canceled) {
		err = cerr
	}
	return err
}

// connSet has the open connections by their ids.
type connSet struct {
	mu      sync.Mutex
	open    map[uint32]net.Conn
	stopped bool
}

// add returns the number of open connections.
func (s *connSet) add(c *mysql.Conn) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[c.ConnectionID] = c.Conn
	if s.stopped {
		c.Close()
	}
	return len(s.open)
}

func (s *connSet) remove(c *mysql.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c.ConnectionID)
}

// stopReading ends a connection when it waits for its next command. The end of a handler would
// be too early, because the response is sent after that.
func stopReading(conn net.Conn) error { return conn.SetReadDeadline(time.Now()) }

// stop refuses new connections, and calls end for each open connection.
func (s *connSet) stop(end func(net.Conn) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	for _, conn := range s.open {
		_ = end(conn) // it fails only for a closed connection
	}
}
