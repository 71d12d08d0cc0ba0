package replicatedtest

import (
	"context"
	"net"
	"sync"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

// network has the listener and all connections of one process, so that a crash can cut them.
type network struct {
	net.Listener

	mu    sync.Mutex
	conns []net.Conn
	isCut bool
}

// Accept implements net.Listener.
func (n *network) Accept() (net.Conn, error) { return n.track(n.Listener.Accept()) }

func (n *network) dial(ctx context.Context, addr string) (net.Conn, error) {
	if err := n.check(); err != nil {
		return nil, err
	}
	return n.track(new(net.Dialer).DialContext(ctx, "tcp", addr))
}

func (n *network) track(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isCut {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	n.conns = append(n.conns, conn)
	return conn, nil
}

// check returns net.ErrClosed after cut.
func (n *network) check() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isCut {
		return net.ErrClosed
	}
	return nil
}

// cut closes all connections, and then the listener. The kit takes the closed listener for a crash.
// It ends without saving its state, and its handover fails within three heartbeat intervals.
func (n *network) cut() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isCut = true
	for _, conn := range n.conns {
		_ = conn.Close() // fails only if it is closed already
	}
	_ = n.Close()
}

// remoteStore is a store that a process can change only until its network is cut.
type remoteStore struct {
	shared.Store
	network *network
}

func (s remoteStore) Create(ctx context.Context, key string, data []byte) error {
	if err := s.network.check(); err != nil {
		return err
	}
	return s.Store.Create(ctx, key, data)
}

func (s remoteStore) Delete(ctx context.Context, keys []string) error {
	if err := s.network.check(); err != nil {
		return err
	}
	return s.Store.Delete(ctx, keys)
}
