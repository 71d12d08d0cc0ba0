package peernet

import (
	"context"
	"net"

	"github.com/metasrv/metasrv/certs"
)

type resolvedFromKey struct{}

// WithResolvedFrom returns a context for dialling one of the IP addresses of name, a host:port. TLS
// then verifies the certificate against name. An empty name has no effect.
func WithResolvedFrom(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, resolvedFromKey{}, name)
}

// dialEncrypted connects to addr, and verifies the name of WithResolvedFrom or else addr.
func (t *TLS) dialEncrypted(ctx context.Context, addr string) (net.Conn, error) {
	name, _ := ctx.Value(resolvedFromKey{}).(string)
	if name == "" {
		name = addr
	}
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return t.Network.Dial(ctx, addr) }
	return certs.Dialer{Store: t.Certs, Dial: dial, AllowPlaintext: t.AllowPlaintext}.DialContext(ctx, name)
}
