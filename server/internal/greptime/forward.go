package greptime

import (
	"context"
	"crypto/x509"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// Member is the subset of member.Member that this package uses.
type Member interface {
	ID() string
	Leader() (*storagepb.MemberRecord, bool)
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
	PeerReport(ctx context.Context, other raftfsm.Member) *peerpb.MemberReport
	Shutdown() *member.Shutdown
}

const (
	// forwardedByKey is the metadata key with the id of the member that has forwarded a request.
	forwardedByKey = "metasrv-forwarded-by"
	// leaderWaitTimeout is how long forwarding waits for a metasrv leader to be known.
	leaderWaitTimeout = 3 * time.Second
	leaderPollPeriod  = 20 * time.Millisecond
)

// Config configures the connection on which requests are forwarded to the metasrv leader.
type Config struct {
	// TLS is nil if the gRPC ports use plaintext.
	TLS *access.TLS
	// PeerCerts holds the certificates of the raft port. It may be nil.
	PeerCerts *certs.Store
	// Auth is true with --auth. HasClientCA is true if a trusted CA is configured for the gRPC
	// port.
	Auth, HasClientCA bool
	DialOptions       []grpc.DialOption
}

// Protocol implements pipeline.CompatProtocol. It forwards requests to the metasrv leader, because
// GreptimeDB clients send all requests to any member, and don't follow redirects.
type Protocol struct {
	member Member
	config Config

	mu   sync.Mutex
	addr string
	conn *grpc.ClientConn
}

// New returns the GreptimeDB protocol adapter for m. The caller must close it.
func New(m Member, config Config) *Protocol {
	return &Protocol{member: m, config: config}
}

// Forward proxies request to the metasrv leader after it failed locally with localErr. It returns
// localErr if no leader is known or the request was already forwarded once. It returns
// ErrOutcomeUnknown if the leader doesn't respond. With --auth, the caller needs a token, because
// certificates can't be forwarded.
func (p *Protocol) Forward(ctx context.Context, fullMethod string, request proto.Message, localErr error) (proto.Message, error) {
	if md, ok := metadata.FromIncomingContext(ctx); ok && len(md.Get(forwardedByKey)) > 0 {
		return nil, localErr
	}
	if p.config.Auth && len(access.CredentialOf(ctx).Authorization) == 0 {
		return nil, metasrv.ErrUnauthenticated.With("member %s forwards this request to the metasrv leader, but can't forward a certificate: send a token", p.member.ID())
	}
	method, _ := NativeMethod(fullMethod)
	resp, err := newResponse(method)
	if err != nil {
		return nil, localErr
	}
	conn, err := p.leaderConn(ctx)
	if err != nil {
		return nil, localErr
	}
	ctx = metadata.AppendToOutgoingContext(access.ForwardToken(ctx), forwardedByKey, p.member.ID(), access.ForwardedForKey, access.CallerAddress(ctx))
	var leader peer.Peer // set when the request has been sent on a connection
	err = conn.Invoke(ctx, fullMethod, request, resp, grpc.Peer(&leader))
	switch {
	case err == nil:
		return resp, nil
	case leader.Addr == nil:
		return nil, metasrv.ErrNotLeader.With("%v; the request can't be forwarded: %s", localErr, status.Convert(err).Message())
	}
	return nil, metasrv.ErrOutcomeUnknown.With("the request may have been executed or not: the metasrv leader at %s did not respond: %v",
		leader.Addr, err)
}

// leaderConn returns a connection to the metasrv leader. It waits up to leaderWaitTimeout for a
// leader to be known.
func (p *Protocol) leaderConn(ctx context.Context) (*grpc.ClientConn, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderWaitTimeout)
	defer cancel()
	for {
		record, ok := p.member.Leader()
		if ok && record.GetId() != p.member.ID() && record.GetGrpcAddr() != "" {
			return p.connTo(record.GetGrpcAddr())
		}
		select {
		case <-time.After(leaderPollPeriod):
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-p.member.Shutdown().Closing.Done():
			return nil, context.Cause(p.member.Shutdown().Closing)
		}
	}
}

// trustedLeaderCerts returns the certificates to trust when dialing the leader's gRPC port, or nil
// if a CA is configured for that port. It fetches the leader's certificate over the raft port.
// Leaders of older releases don't send one, so the peer CAs are included as a fallback.
func (p *Protocol) trustedLeaderCerts(ctx context.Context) (trusted []*x509.Certificate) {
	if p.config.HasClientCA {
		return nil
	}
	if peers := p.config.PeerCerts; peers != nil {
		trusted = slices.Clone(peers.CAs())
	}
	leader, _ := p.member.Leader()
	if cert, err := x509.ParseCertificate(p.member.PeerReport(ctx, raftfsm.Member{Record: leader}).GetCertificate()); err == nil {
		trusted = append(trusted, cert)
	}
	return trusted
}

// connTo returns the cached connection to addr. If the address has changed, it replaces and closes
// the old connection.
func (p *Protocol) connTo(addr string) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.addr == addr {
		return p.conn, nil
	}
	target, options := p.config.TLS.MemberDialOptions(addr, p.trustedLeaderCerts)
	conn, err := grpc.NewClient(target, append(append(options, p.config.DialOptions...), grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(), // gRPC would ask DNS for a service config
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(respond.MaxMessageBytes)),
		// Use keepalives to detect a crashed leader host. Otherwise requests could hang, because
		// GreptimeDB clients may set no deadline.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}))...)
	if err != nil {
		return nil, err
	}
	if p.conn != nil {
		_ = p.conn.Close() // this fails requests to the earlier metasrv leader
	}
	p.addr, p.conn = addr, conn
	return conn, nil
}

// Close closes the connection to the metasrv leader.
func (p *Protocol) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == nil {
		return nil
	}
	return p.conn.Close()
}
