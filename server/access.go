package server

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/internal/tokentext"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// authorizationKey is the gRPC metadata key, and the HTTP header, with the token of a caller.
	authorizationKey = "authorization"
	bearerScheme     = "bearer"
	// bootstrapName is the name of a caller with the bootstrap token.
	bootstrapName = "bootstrap"
	// minBootstrapBytes is the shortest bootstrap token. A shorter one could be guessed.
	minBootstrapBytes = 26
	// tokenPatience is how long a request with an unknown token waits for the latest state.
	tokenPatience = time.Second
)

// gate checks the callers of a member.
type gate struct {
	services *services
	// opened is closed when services has a node.
	opened <-chan struct{}
	// certs has the list of revoked certificates. It is nil without TLS.
	certs *certs.Store
	// bootstrapFile has the bootstrap token. It is empty if there is none.
	bootstrapFile string
	// authenticates says that callers need a role (--auth).
	authenticates bool
	// authMissing says that the member serves no client, because it lacks --auth and the cluster
	// requires authentication.
	authMissing atomic.Bool
	// tokens has the tokens in use that expire.
	tokens tokenUses
}

// newGate returns the gate of a member.
func newGate(cfg *Config, s *services, opened <-chan struct{}) (*gate, error) {
	g := &gate{services: s, opened: opened, certs: s.certificates["client"], bootstrapFile: cfg.BootstrapTokenFile, authenticates: cfg.Auth}
	g.tokens.byHash = map[string]*tokenUse{}
	if _, err := g.bootstrapToken(); err != nil {
		return nil, wrong("bootstrap-token-file", "%v", err)
	}
	return g, nil
}

// credential is what a caller has sent to say who it is.
type credential struct {
	// authorization has the values of the authorization header.
	authorization []string
	// tls is nil if the connection is not encrypted.
	tls *tls.ConnectionState
}

// credentialOf returns the credential of a gRPC call.
func credentialOf(ctx context.Context) credential {
	c := credential{authorization: metadata.ValueFromIncomingContext(ctx, authorizationKey)}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			c.tls = &info.State
		}
	}
	return c
}

// admit returns the caller of a method. It returns ErrUnauthenticated if the caller is unknown, and
// ErrPermissionDenied if the caller's role may not call the method. A nil gate admits everybody.
func (g *gate) admit(ctx context.Context, method string, sent credential) (auth.Caller, error) {
	if g == nil || auth.Open(method) {
		return auth.Caller{}, nil
	}
	if sent.tls != nil {
		if err := g.certs.CheckRevoked(sent.tls.VerifiedChains); err != nil {
			return auth.Caller{}, metasrv.ErrUnauthenticated.With("%v", err)
		}
	}
	if !g.authenticates {
		return auth.Caller{}, g.checkServing()
	}
	caller, err := g.identify(ctx, sent)
	if err != nil {
		return auth.Caller{}, err
	}
	return caller, caller.Check(method)
}

// admitAgain returns an error if the caller of a waiting gRPC call may no longer call the method,
// for example because its token was revoked.
func (g *gate) admitAgain(ctx context.Context) error {
	fullMethod, _ := grpc.Method(ctx)
	method, _ := nativeMethod(fullMethod)
	_, err := g.admit(ctx, method, credentialOf(ctx))
	return err
}

// identify returns who has sent a credential. A token counts more than a certificate.
func (g *gate) identify(ctx context.Context, sent credential) (auth.Caller, error) {
	if len(sent.authorization) > 0 {
		scheme, token, _ := strings.Cut(sent.authorization[0], " ")
		if len(sent.authorization) > 1 || !strings.EqualFold(scheme, bearerScheme) || token == "" {
			return auth.Caller{}, metasrv.ErrUnauthenticated.With("the authorization header must be one: Bearer TOKEN")
		}
		return g.bearer(ctx, token)
	}
	if sent.tls == nil || len(sent.tls.VerifiedChains) == 0 {
		return auth.Caller{}, metasrv.ErrUnauthenticated.With("this cluster needs a token, or a client certificate that names a role")
	}
	cert := sent.tls.VerifiedChains[0][0]
	caller, named, err := auth.FromCertificate(cert.Subject.CommonName, certs.RolesOf(cert), certs.NodesOf(cert))
	if err == nil && !named {
		err = metasrv.ErrUnauthenticated.With("the client certificate of %q names no role, such as the organization metasrv:reader, and there is no token",
			cert.Subject.CommonName)
	}
	return caller, err
}

// bearer returns the caller that has a token. This member may not know a new token yet. So it asks
// for the latest state before it refuses one.
func (g *gate) bearer(ctx context.Context, token string) (auth.Caller, error) {
	var opened bool
	select {
	case <-g.opened:
		opened = true
		var caller auth.Caller
		err := error(metasrv.ErrUnauthenticated)
		g.services.member.Glance(func(v state.View) { caller, err = g.tokens.lookup(v, token) })
		if err == nil {
			return caller, nil
		}
	default:
	}
	if g.isBootstrap(token) {
		return auth.Caller{Name: bootstrapName, Role: auth.Admin, Proof: metasrvpb.Proof_PROOF_BOOTSTRAP_TOKEN}, nil
	}
	if !opened {
		return auth.Caller{}, metasrv.ErrNotReady.With("member %s is starting, and knows no tokens yet", g.services.member.ID())
	}
	ctx, cancel := context.WithTimeout(ctx, tokenPatience)
	defer cancel()
	view, err := g.services.member.ReadBarrier(ctx)
	if err != nil {
		return auth.Caller{}, metasrv.ErrNotReady.With("member %s does not know the token, and can't ask the metasrv leader: %v", g.services.member.ID(), err)
	}
	return g.tokens.lookup(view, token)
}

// bootstrapToken returns the content of the bootstrap file, or "" if there is no file. The file is
// read at each use, so that its removal takes effect at once.
func (g *gate) bootstrapToken() (string, error) {
	if g.bootstrapFile == "" {
		return "", nil
	}
	text, err := os.ReadFile(g.bootstrapFile)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	token := tokentext.FromFile(text)
	if len(token) < minBootstrapBytes {
		return "", metasrv.InvalidArgument("", "the token in %s has %d characters, but needs at least %d random ones, for example from: openssl rand -hex 32",
			g.bootstrapFile, len(token), minBootstrapBytes)
	}
	return token, nil
}

func (g *gate) isBootstrap(token string) bool {
	want, err := g.bootstrapToken()
	if err != nil {
		g.services.member.Log().Warn("the bootstrap token can't be used", "error", err)
	}
	return want != "" && subtle.ConstantTimeCompare([]byte(want), []byte(token)) == 1
}

// authenticatedCall is what the interceptor and the handler of a unary call share.
type authenticatedCall struct {
	caller auth.Caller
	// otherOwner is set by a handler that acts on the lock holder of another identity. Such a call
	// is always audited.
	otherOwner string
}

type callKey struct{}

// callOf returns the call of a context. It returns nil without --auth.
func callOf(ctx context.Context) *authenticatedCall {
	c, _ := ctx.Value(callKey{}).(*authenticatedCall)
	return c
}

// withToken adds the token of an incoming call to the calls that ctx sends.
func withToken(ctx context.Context) context.Context {
	for _, value := range credentialOf(ctx).authorization {
		ctx = metadata.AppendToOutgoingContext(ctx, authorizationKey, value)
	}
	return ctx
}
