package client

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/client/internal/transfer"
)

// connPool holds one connection for each member. It creates a connection on first use.
type connPool struct {
	options     []grpc.DialOption
	dns         dnsResolverBuilder
	bearer      bearerCredentials
	idleTimeout time.Duration
	members     *memberTracker

	mu     sync.Mutex
	byAddr map[string]*pooledConn
	// retired holds replaced connections that are still in use. closing tracks the goroutines that
	// close them, and the goroutines of superviseConn.
	retired map[*pooledConn]bool
	closing sync.WaitGroup
	closed  bool
}

type pooledConn struct {
	*grpc.ClientConn
	refCount           int
	openedAt, lastUsed time.Time
}

// maxResponseBytes is the size of the largest response that a member sends.
const maxResponseBytes = 256 << 20

func newConnPool(cfg Config, own *tokenSource, known *memberTracker) (*connPool, error) {
	options := []grpc.DialOption{
		// gRPC fails calls while it waits to reconnect, so cap that backoff. With the default of up
		// to two minutes, the client would be slow to notice that a member is back.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: cfg.MinBackoff, Multiplier: 1.6, Jitter: 0.2, MaxDelay: cfg.MaxBackoff,
			},
			MinConnectTimeout: cfg.AttemptTimeout,
		}),
		// Ignore proxy environment variables, which are meant for external servers.
		grpc.WithNoProxy(),
		// Skip gRPC's DNS lookup of a service config, which takes seconds if DNS does not respond.
		grpc.WithDisableServiceConfig(),
		// Raise the receive limit, because unpaginated list responses can be very large.
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
		// Enable keepalive, because streams would otherwise hang forever when a member's machine
		// dies.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: cfg.AttemptTimeout}),
	}
	encryption, err := cfg.transportOptions()
	if err != nil {
		return nil, err
	}
	options = append(append(options, encryption...), cfg.DialOptions...)
	return &connPool{
		options:     options,
		dns:         dnsResolverBuilder{resolver: net.DefaultResolver, minInterval: min(cfg.MaxBackoff, lookupInterval)},
		bearer:      bearerCredentials{token: own, allowPlaintext: cfg.AllowPlaintextToken || !cfg.TLS.IsZero()},
		idleTimeout: cfg.IdleTimeout,
		members:     known,
		retired:     map[*pooledConn]bool{},
		byAddr:      map[string]*pooledConn{},
	}, nil
}

// SecurityOptions returns dial options that apply c's TLS and token settings. Use them for gRPC
// connections that are not managed by a Client.
func (c Config) SecurityOptions() ([]grpc.DialOption, error) {
	c = c.withDefaults()
	own, err := newTokenSource(c.Token, c.TokenFile, c.Logger)
	if err != nil {
		return nil, err
	}
	options, err := c.transportOptions()
	if own.isSet() {
		options = append(options, grpc.WithPerRPCCredentials(bearerCredentials{token: own, allowPlaintext: c.AllowPlaintextToken}))
	}
	return options, err
}

// transportOptions returns the dial option for the transport credentials. If TLS is unset and
// DialOptions is set, it returns nil, because DialOptions must supply the credentials.
func (c Config) transportOptions() ([]grpc.DialOption, error) {
	switch {
	case !c.TLS.IsZero():
		store, err := certs.Open(c.TLS, c.Logger)
		if err != nil {
			return nil, fmt.Errorf("client config: TLS: %w", err)
		}
		return []grpc.DialOption{grpc.WithTransportCredentials(rpc.Client(store))}, nil
	case len(c.DialOptions) == 0:
		return []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}, nil
	}
	return nil, nil
}

// tlsHint is appended to errors that suggest a plaintext connection to a TLS port.
const tlsHint = "; if the cluster uses TLS, the client needs it too"

// withTLSHint appends tlsHint to err if a member closed a plaintext connection during the
// handshake.
func (c Config) withTLSHint(err error) error {
	st, _ := status.FromError(err)
	if !c.TLS.IsZero() || st.Code() != codes.Unavailable || !strings.Contains(st.Message(), "reading server preface") ||
		strings.Contains(st.Message(), "use of closed network connection") { // gRPC's own timeout
		return err
	}
	return status.Error(codes.Unavailable, st.Message()+tlsHint)
}

// acquire returns the connection to addr. The connection is not closed as idle until release is
// called. The caller must call release at least once.
func (c *connPool) acquire(addr string) (cc *grpc.ClientConn, release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil, errClosed
	}
	cn := c.byAddr[addr]
	if cn == nil {
		c.closeIdleLocked()
		if cn, err = c.dial(addr); err != nil {
			return nil, nil, status.Errorf(codes.Unavailable, "connection to %s: %v", addr, err)
		}
		c.byAddr[addr] = cn
	}
	cn.refCount++
	return cn.ClientConn, sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		cn.refCount--
		cn.lastUsed = time.Now()
		c.closeRetiredLocked(cn)
	}), nil
}

// dial returns a new connection to addr. The connection is replaced after any call error for which
// needsRedial is true.
func (c *connPool) dial(addr string) (cn *pooledConn, err error) {
	cn = &pooledConn{openedAt: time.Now()}
	options := append(slices.Clip(c.options), grpc.WithDefaultCallOptions(grpc.OnFinish(func(err error) {
		if err != nil && c.members.needsRedial(addr, err) {
			c.retireConn(addr, cn.ClientConn, minRedialAge)
		}
	})))
	if c.bearer.isNeededFor(addr) {
		options = append(options, grpc.WithPerRPCCredentials(c.bearer))
	}
	dns := c.dns
	dns.lookupRequested = make(chan struct{}, 1)
	if cn.ClientConn, err = grpc.NewClient(dnsScheme+":///"+addr, append(options, grpc.WithResolvers(dns), transfer.DialOption())...); err != nil {
		return nil, err
	}
	c.closing.Go(func() { c.superviseConn(addr, cn.ClientConn, dns) })
	return cn, nil
}

// retireConn makes later calls to addr use a new connection. It does nothing if cc was already
// replaced or is younger than age. Running calls and streams keep using cc.
func (c *connPool) retireConn(addr string, cc *grpc.ClientConn, age time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cn := c.byAddr[addr]; cn != nil && cn.ClientConn == cc && time.Since(cn.openedAt) >= age {
		delete(c.byAddr, addr)
		c.retired[cn] = true
		c.closeRetiredLocked(cn)
	}
}

// closeRetiredLocked closes cn if it has been replaced and is unused. It closes in the background,
// because Close would deadlock inside a gRPC callback.
func (c *connPool) closeRetiredLocked(cn *pooledConn) {
	if cn.refCount == 0 && c.retired[cn] {
		delete(c.retired, cn)
		c.closing.Go(func() { _ = cn.Close() }) // fails only if the connection is closed already
	}
}

// closeIdleLocked closes idle connections to addresses that are neither endpoints nor members.
// Calling it before each dial is enough to bound the pool.
func (c *connPool) closeIdleLocked() {
	for addr, cn := range c.byAddr {
		if cn.refCount == 0 && time.Since(cn.lastUsed) >= c.idleTimeout && !c.members.isKnown(addr) {
			delete(c.byAddr, addr)
			// The only possible error is that the connection is closed already.
			_ = cn.Close()
		}
	}
}

// close closes all connections, which aborts the calls on them.
func (c *connPool) close() error {
	c.mu.Lock()
	all := slices.AppendSeq(slices.Collect(maps.Values(c.byAddr)), maps.Keys(c.retired))
	c.byAddr, c.retired, c.closed = nil, nil, true
	c.mu.Unlock()
	defer c.closing.Wait()
	var errs []error
	for _, cn := range all {
		errs = append(errs, cn.Close())
	}
	return errors.Join(errs...)
}
