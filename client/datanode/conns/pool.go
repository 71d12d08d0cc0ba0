// Package conns pools gRPC connections, one per node id and address. Each request carries the
// intended node id, so that a different node at that address rejects it. Idle connections are
// closed, because their nodes may have moved or been removed.
package conns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/internal/transfer"
	"github.com/metasrv/metasrv/internal/dial"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ErrClosed is returned by Get after Close.
var ErrClosed = errors.New("the node is stopping")

// Config configures a Pool. Only Cluster and the credentials in Options are required.
type Config struct {
	// Cluster returns the id of the cluster, or 0 while it is unknown.
	Cluster func() uint64
	// IdleTimeout is how long a connection may be idle before it is closed. The default is 5 min.
	IdleTimeout time.Duration
	// Options are the dial options for all connections. They must include credentials. By default,
	// the pool finds a node within a second after DNS is right.
	Options []grpc.DialOption
	// OnOpen is called with each new connection before Get returns it. It may be nil.
	OnOpen func(to Node, c *grpc.ClientConn)
	// OnWrongNode is called when a request fails with metasrv.ErrWrongNode. It may be nil.
	OnWrongNode func(node metasrv.NodeID, addr string, err error)
}

// Node identifies the target of a connection by node id and address.
type Node struct {
	ID   metasrv.NodeID
	Addr string
}

// NodeFromPeer converts p to a Node.
func NodeFromPeer(p *metasrvpb.Peer) Node { return Node{metasrv.NodeID(p.GetId()), p.GetAddr()} }

// minRedialInterval is the minimum time between redials when the wrong node answers at an address.
const minRedialInterval = time.Second

// Pool is a pool of connections. It is safe for concurrent use.
type Pool struct {
	config Config

	mu     sync.Mutex
	conns  map[Node]*conn
	closed bool
	// lastSweep is when the pool last checked for idle connections.
	lastSweep time.Time
}

type conn struct {
	*grpc.ClientConn
	// opened is when the connection was created. lastUsed is when Get last returned it.
	opened, lastUsed time.Time
	// wrongNode is set once a node other than the intended one has answered on this connection.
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
	c.IdleTimeout = cmp.Or(c.IdleTimeout, 5*time.Minute)
	defaults := []grpc.DialOption{
		// Reconnect quickly, because a restarted node may soon lead again.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 400 * time.Millisecond},
			MinConnectTimeout: 2 * time.Second,
		}),
	}
	// Give gRPC the same idle timeout, because the pool closes only connections that gRPC reports
	// as idle.
	c.Options = append(slices.Concat(defaults, c.Options), grpc.WithIdleTimeout(c.IdleTimeout))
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
	if c == nil || c.wrongNode.Load() && now.Sub(c.opened) >= minRedialInterval {
		var err error
		if c, err = p.open(to, c); err != nil {
			return nil, err
		}
	}
	c.lastUsed = now
	p.closeIdle(now)
	return c.ClientConn, nil
}

// Ping implements datanode.Pinger with a gRPC health check. A server without that service passes
// too, because its refusal is a response.
func (p *Pool) Ping(ctx context.Context, to *metasrvpb.Peer) error {
	c, err := p.Get(NodeFromPeer(to))
	if err != nil {
		return err
	}
	_, err = healthpb.NewHealthClient(c).Check(ctx, &healthpb.HealthCheckRequest{})
	if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Canceled {
		return err
	}
	return nil
}

// isDirectTCP reports whether addr needs neither a proxy nor a Unix socket. gRPC supports these
// only with its own dialer.
func isDirectTCP(addr string) bool {
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: addr}})
	return err == nil && proxy == nil && !strings.HasPrefix(addr, "unix:")
}

// open creates a connection to the node and replaces old, if not nil. Redialing resolves the host
// name again, in case its IP address has changed. The caller must hold p.mu.
func (p *Pool) open(to Node, old *conn) (c *conn, err error) {
	c = &conn{opened: time.Now()}
	options := slices.Clip(p.config.Options)
	if isDirectTCP(to.Addr) {
		options = slices.Insert(options, 0, grpc.WithContextDialer(dial.TCP))
	}
	// Use the passthrough scheme, so that the dialer receives the host name unresolved. The dialer
	// needs the name to verify the node's certificate.
	c.ClientConn, err = grpc.NewClient("passthrough:///"+to.Addr, append(options,
		transfer.DialOption(),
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
	if p.config.OnOpen != nil {
		p.config.OnOpen(to, c.ClientConn)
	}
	return c, nil
}

// closeIdle closes idle connections, at most once per idle timeout. The caller must hold p.mu.
func (p *Pool) closeIdle(now time.Time) {
	if now.Sub(p.lastSweep) < p.config.IdleTimeout {
		return
	}
	p.lastSweep = now
	for to, c := range p.conns {
		if now.Sub(c.lastUsed) >= p.config.IdleTimeout && c.GetState() == connectivity.Idle {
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
