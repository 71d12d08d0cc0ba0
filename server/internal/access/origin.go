package access

import (
	"context"
	"crypto/x509"
	"net/netip"
)

// Origin identifies the HTTP client on whose behalf a member makes a gRPC call.
type Origin struct {
	IP netip.Addr
	// Chain is the client's verified certificate chain, the leaf first. It is empty without a
	// certificate.
	Chain []*x509.Certificate
}

type originKey struct{}

// WithOrigin returns a context whose caller is o, whatever the gRPC connection says.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the Origin that WithOrigin has stored in ctx.
func OriginOf(ctx context.Context) (Origin, bool) {
	o, ok := ctx.Value(originKey{}).(Origin)
	return o, ok
}
