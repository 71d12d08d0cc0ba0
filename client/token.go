package client

import (
	"context"
	"net"
	"net/url"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
)

const authorizationKey = "authorization"

// bearerCredentials adds a bearer token to each call, unless the call already has authorization
// metadata.
type bearerCredentials struct {
	token *tokenSource
	// allowPlaintext permits sending the token to remote hosts without encryption.
	allowPlaintext bool
}

var _ credentials.PerRPCCredentials = bearerCredentials{}

// tokenOverrideKey is the context key that marks a call as carrying a token from WithToken.
type tokenOverrideKey struct{}

// GetRequestMetadata returns the authorization metadata. It fails if a token would go unencrypted
// to a remote host. Authorization metadata set outside this package is not checked, because it may
// be meant for a proxy.
func (b bearerCredentials) GetRequestMetadata(ctx context.Context, uri ...string) (map[string]string, error) {
	own, value := ctx.Value(tokenOverrideKey{}) != nil, ""
	if md, ok := metadata.FromOutgoingContext(ctx); !own && ok && len(md.Get(authorizationKey)) > 0 {
		return nil, nil
	}
	if !own {
		if value = b.token.current(); value == "" {
			return nil, nil
		}
	}
	if info, _ := credentials.RequestInfoFromContext(ctx); !b.allowPlaintext && credentials.CheckSecurityLevel(info.AuthInfo, credentials.PrivacyAndIntegrity) != nil {
		if host := hostOf(uri); !isLoopback(host) {
			return nil, status.Errorf(codes.Unauthenticated, "the token was not sent to %s, because the connection is not encrypted and others on the network could read it. %s", host, plaintextAdvice)
		}
	}
	if own {
		return nil, nil
	}
	return map[string]string{authorizationKey: "Bearer " + value}, nil
}

// isNeededFor reports whether these credentials must be installed on connections to addr. They may
// be needed even without a configured token, because they keep a per-call token (WithToken) from
// reaching a remote host unencrypted.
func (b bearerCredentials) isNeededFor(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return b.token.isSet() || !b.allowPlaintext && (err != nil || !isLoopback(host))
}

// plaintextAdvice is appended to the error about sending a token without encryption.
const plaintextAdvice = "Use TLS; or, if that network is trusted, allow it with AllowPlaintextToken (--allow-plaintext-token)"

// RequireTransportSecurity returns false, because members on loopback need no encryption.
// GetRequestMetadata checks other connections.
func (bearerCredentials) RequireTransportSecurity() bool { return false }

// hostOf returns the host name in the first of the URIs that gRPC passes to GetRequestMetadata.
func hostOf(uri []string) string {
	if len(uri) == 0 {
		return ""
	}
	parsed, err := url.Parse(uri[0])
	if err != nil {
		return uri[0]
	}
	return parsed.Hostname()
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// WithToken returns a context whose calls send the given token in place of Config.Token. Only
// connections set up by this package refuse to send the token unencrypted.
func WithToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(context.WithValue(ctx, tokenOverrideKey{}, true), authorizationKey, "Bearer "+token)
}

// ValidateToken returns metasrv.ErrInvalidArgument if token contains spaces or anything but
// printable ASCII. An empty token is valid and means none.
func ValidateToken(token string) error {
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return metasrv.InvalidArgument("Token", "has a space, a line break or another character that a token can't have")
	}
	return nil
}
