package greptime

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/relay"
)

// Member is the subset of member.Member that this package uses.
type Member interface {
	ID() string
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
}

// forwardedByKey is the metadata key with the id of the member that has forwarded a request.
const forwardedByKey = "metasrv-forwarded-by"

// Protocol implements pipeline.CompatProtocol. It forwards requests to the metasrv leader, because
// GreptimeDB clients send all requests to any member, and don't follow redirects.
type Protocol struct {
	member Member
	leader *relay.Leader
	// auth is true with --auth.
	auth bool
}

// New returns the GreptimeDB protocol adapter for m.
func New(m Member, leader *relay.Leader, auth bool) *Protocol {
	return &Protocol{member: m, leader: leader, auth: auth}
}

// Forward proxies request to the metasrv leader after it failed locally with localErr. It returns
// localErr if no leader is known or the request was already forwarded once. It returns
// ErrOutcomeUnknown if the leader doesn't respond. With --auth, the caller needs a token, because
// certificates can't be forwarded.
func (p *Protocol) Forward(ctx context.Context, fullMethod string, request proto.Message, localErr error) (proto.Message, error) {
	if md, ok := metadata.FromIncomingContext(ctx); ok && len(md.Get(forwardedByKey)) > 0 {
		return nil, localErr
	}
	if p.auth && len(access.CredentialOf(ctx).Authorization) == 0 {
		return nil, metasrv.ErrUnauthenticated.With("member %s forwards this request to the metasrv leader, but can't forward a certificate: send a token", p.member.ID())
	}
	method, _ := NativeMethod(fullMethod)
	resp, err := newResponse(method)
	if err != nil {
		return nil, localErr
	}
	conn, err := p.leader.Conn(ctx)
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
