package client

import (
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/metasrv/metasrv/internal/sleep"
)

// dnsResolverBuilder builds the gRPC resolvers for members' host names. gRPC's own DNS resolver
// re-resolves at most every 30 seconds, which is too slow after a member's IP address changes.
type dnsResolverBuilder struct {
	resolver interface {
		LookupHost(ctx context.Context, host string) ([]string, error)
	}
	// minInterval is the minimum time between two lookups of the same host name.
	minInterval time.Duration
	// lookupRequested, if set, lets the owner of a connection request lookups too.
	lookupRequested chan struct{}
}

// lookupTimeout limits one DNS lookup. It leaves time to try several nameservers, each of which
// times out after 5 seconds by default.
const lookupTimeout = 30 * time.Second

// dnsScheme is the scheme of the targets that dnsResolverBuilder resolves.
const dnsScheme = "member"

// Scheme implements resolver.Builder.
func (dnsResolverBuilder) Scheme() string { return dnsScheme }

// Build implements resolver.Builder.
func (n dnsResolverBuilder) Build(target resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	host, port, err := net.SplitHostPort(target.Endpoint())
	if err != nil {
		return nil, err
	}
	if n.lookupRequested == nil {
		n.lookupRequested = make(chan struct{}, 1)
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &hostResolver{dnsResolverBuilder: n, host: host, port: port, conn: conn, cancel: cancel}
	w.ResolveNow(resolver.ResolveNowOptions{})
	w.running.Go(func() { w.run(ctx) })
	return w, nil
}

// hostResolver resolves the host name of one connection.
type hostResolver struct {
	dnsResolverBuilder
	host, port string
	conn       resolver.ClientConn
	cancel     context.CancelFunc
	running    sync.WaitGroup
}

// ResolveNow requests a lookup. gRPC calls it when a connection is lost or can't be made.
func (w *hostResolver) ResolveNow(resolver.ResolveNowOptions) { w.requestLookup() }

func (n dnsResolverBuilder) requestLookup() {
	select {
	case n.lookupRequested <- struct{}{}:
	default:
	}
}

// Close implements resolver.Resolver.
func (w *hostResolver) Close() {
	w.cancel()
	w.running.Wait()
}

func (w *hostResolver) run(ctx context.Context) {
	for {
		select {
		case <-w.lookupRequested:
		case <-ctx.Done():
			return
		}
		w.lookUp(ctx)
		if !sleep.For(ctx, w.minInterval) {
			return
		}
	}
}

// lookUp resolves the host name and passes all its addresses to gRPC, which tries them in turn.
func (w *hostResolver) lookUp(ctx context.Context) {
	bounded, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	hosts, err := w.resolver.LookupHost(bounded, w.host)
	if err != nil {
		w.conn.ReportError(err)
		w.ResolveNow(resolver.ResolveNowOptions{}) // retry, because gRPC won't without an address
		return
	}
	var state resolver.State
	for _, host := range hosts {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: net.JoinHostPort(host, w.port)})
	}
	// Ignore the error: UpdateState fails only for an empty address list.
	_ = w.conn.UpdateState(state)
}
