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

// bearer sends a token with each call. If the context of a call has its own authorization, bearer
// adds no token.
type bearer struct {
	token *token
	// allowPlaintext also sends tokens that others on the network can read.
	allowPlaintext bool
}

var _ credentials.PerRPCCredentials = bearer{}

// ownToken is the key of a context value that WithToken sets.
type ownToken struct{}

// GetRequestMetadata returns the metadata with the token. It returns an error if others on the
// network could read the token. Authorizations that are not from this package may be for others,
// such as a proxy, so they are not checked.
func (b bearer) GetRequestMetadata(ctx context.Context, uri ...string) (map[string]string, error) {
	own, value := ctx.Value(ownToken{}) != nil, ""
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

// isNeeded reports whether connections to addr need the bearer. It also refuses the tokens of
// WithToken.
func (b bearer) isNeeded(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return b.token.isSet() || !b.allowPlaintext && (err != nil || !isLoopback(host))
}

// plaintextAdvice says how to send a token. The field of Config has the name of the flag.
const plaintextAdvice = "Use TLS; or, if that network is trusted, allow it with AllowPlaintextToken (--allow-plaintext-token)"

// RequireTransportSecurity returns false, because members on loopback need no encryption.
// GetRequestMetadata checks other connections.
func (bearer) RequireTransportSecurity() bool { return false }

// hostOf returns the host in the URI of a service.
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

// WithToken returns a context whose calls send a token. It is for calls with another token than
// that of Config. On connections that don't belong to a Client, the token is also sent without
// encryption.
func WithToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(context.WithValue(ctx, ownToken{}, true), authorizationKey, "Bearer "+token)
}

// ValidateToken returns metasrv.ErrInvalidArgument if a token can't be sent. An empty token is
// valid and means none.
func ValidateToken(token string) error {
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return metasrv.InvalidArgument("Token", "has a space, a line break or another character that a token can't have")
	}
	return nil
}
