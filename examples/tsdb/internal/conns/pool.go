// Package conns has a pool of gRPC connections to other nodes, with one connection for each
// node and address. Each request names its node, so that no other node serves it. The pool closes
// unused connections, because their nodes may have moved or may have been removed.
package conns

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ErrClosed is returned by Get after Close.
var ErrClosed = errors.New("the node is stopping")

// Config configures a Pool. Only Cluster and the credentials in Options are required.
type Config struct {
	// Cluster returns the id of the cluster, or 0 while it is unknown.
	Cluster func() uint64
	// Unused is how long a connection must be unused before it is closed. The default is 5 min.
	Unused time.Duration
	// Options are the dial options for all connections. They must include credentials.
	Options []grpc.DialOption
	// Opened is called with each new connection before Get returns it. It may be nil.
	Opened func(to Node, c *grpc.ClientConn)
	// OnWrongNode is called when a request fails with metasrv.ErrWrongNode. It may be nil.
	OnWrongNode func(node metasrv.NodeID, addr string, err error)
}

// Node is a node at an address.
type Node struct {
	ID   metasrv.NodeID
	Addr string
}

// Of returns the node that a peer names.
func Of(p *metasrvpb.Peer) Node { return Node{metasrv.NodeID(p.GetId()), p.GetAddr()} }

// redialAfter is the minimum age at which a connection to the wrong node is replaced.
const redialAfter = time.Second

// Pool is a pool of connections. It is safe for concurrent use.
type Pool struct {
	config Config

	mu     sync.Mutex
	conns  map[Node]*conn
	closed bool
	// lastSweep is when Get last closed unused connections.
	lastSweep time.Time
}

type conn struct {
	*grpc.ClientConn
	// opened is when the connection was created, and taken when Get last returned it.
	opened, lastUsed time.Time
	// wrongNode is set when another node has responded on the connection.
	wrongNode atomic.Bool
	// replaced is the previous connection to the node, or nil. It stays open for calls in progress.
	replaced *grpc.ClientConn
}

func (c *conn) close() error {
	if c.replaced != nil {
		_ = c.replaced.Close() // fails only if the connection is closed already
	}
	return c.Close()
}

// New returns an empty pool.
func New(c Config) *Pool {
	if c.Unused == 0 {
		c.Unused = 5 * time.Minute
	}
	// After this time without a call, gRPC marks a connection as idle.
	c.Options = append(c.Options[:len(c.Options):len(c.Options)], grpc.WithIdleTimeout(c.Unused))
	return &Pool{config: c, conns: map[Node]*conn{}}
}

// Get returns the connection to a node. The connection may not be established yet. Callers must
// use it at once and must not store it, because the pool closes unused connections.
func (p *Pool) Get(to Node) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, ErrClosed
	}
	now := time.Now()
	c := p.conns[to]
	if c == nil || c.wrongNode.Load() && now.Sub(c.opened) >= redialAfter {
		var err error
		if c, err = p.open(to, c); err != nil {
			return nil, err
		}
	}
	c.lastUsed = now
	p.sweep(now)
	return c.ClientConn, nil
}

// open creates the connection to a node, in place of the connection old, which may be nil. The
// node's host name may have got another IP address. p.mu is held.
func (p *Pool) open(to Node, old *conn) (c *conn, err error) {
	c = &conn{opened: time.Now()}
	// The dialer resolves the name. It needs the name to check the certificate of the node.
	c.ClientConn, err = grpc.NewClient("passthrough:///"+to.Addr, append(slices.Clip(p.config.Options),
		client.Addressee{Cluster: p.config.Cluster, Node: to.ID}.DialOption(),
		grpc.WithDefaultCallOptions(grpc.OnFinish(func(err error) {
			if !client.IsWrongNode(err) {
				return
			}
			c.wrongNode.Store(true)
			if p.config.OnWrongNode != nil {
				p.config.OnWrongNode(to.ID, to.Addr, err)
			}
		})))...)
	if err != nil {
		return nil, fmt.Errorf("node at %s: %w", to.Addr, err)
	}
	if old != nil {
		if c.replaced = old.ClientConn; old.replaced != nil {
			_ = old.replaced.Close() // fails only if the connection is closed already
		}
	}
	p.conns[to] = c
	if p.config.Opened != nil {
		p.config.Opened(to, c.ClientConn)
	}
	return c, nil
}

// sweep closes the unused connections. p.mu is held.
func (p *Pool) sweep(now time.Time) {
	if now.Sub(p.lastSweep) < p.config.Unused {
		return
	}
	p.lastSweep = now
	for to, c := range p.conns {
		if now.Sub(c.lastUsed) >= p.config.Unused && c.GetState() == connectivity.Idle {
			delete(p.conns, to)
			_ = c.close() // fails only if the connection is closed already
		}
	}
}

// Close closes all connections.
func (p *Pool) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	var errs []error
	for _, c := range p.conns {
		errs = append(errs, c.close())
	}
	clear(p.conns)
	return errors.Join(errs...)
}
